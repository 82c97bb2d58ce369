package com.example.migration;

import io.bosingak.spring.TriggerHandler;
import io.bosingak.spring.outbox.Outbox;
import java.time.Duration;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;
import org.springframework.boot.context.event.ApplicationReadyEvent;
import org.springframework.context.event.EventListener;
import org.springframework.stereotype.Component;
import org.springframework.transaction.support.TransactionTemplate;

@Component
class StockSync {
    private static final Logger LOG = LoggerFactory.getLogger(StockSync.class);
    private static final Duration DELAY = Duration.ofMinutes(5);

    private final Warehouse warehouse;
    private final Outbox outbox;
    private final TransactionTemplate transaction;

    StockSync(Warehouse warehouse, Outbox outbox, TransactionTemplate transaction) {
        this.warehouse = warehouse;
        this.outbox = outbox;
        this.transaction = transaction;
    }

    @TriggerHandler(topic = "sync-stock", maxAttempts = 100, backoff = "5m", maxBackoff = "1h")
    public void run() {
        try {
            warehouse.syncStock();
        } catch (RuntimeException e) {
            LOG.error("The stock was not synchronized", e);
        }
        scheduleNextRun();
    }

    @EventListener(ApplicationReadyEvent.class)
    public void scheduleNextRun() {
        transaction.executeWithoutResult(status -> {
            outbox.scheduleOrReplace("sync-stock", "sync-stock").after(DELAY).send();
        });
    }
}
