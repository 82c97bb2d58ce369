package com.example.migration;

import io.bosingak.spring.Recurring;
import org.springframework.stereotype.Component;

@Component
class Reorder {
    private final Warehouse warehouse;

    Reorder(Warehouse warehouse) {
        this.warehouse = warehouse;
    }

    // Replaces @Scheduled(cron = "0 0 2 * * *") and @SchedulerLock(name = "reorder", lockAtMostFor = "30m").
    @Recurring(id = "reorder", cron = "0 0 2 * * *", zone = "Asia/Seoul", timeout = "30m")
    public void run() {
        warehouse.reorder();
    }
}
