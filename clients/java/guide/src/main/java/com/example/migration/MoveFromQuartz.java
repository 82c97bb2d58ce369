package com.example.migration;

import io.bosingak.spring.outbox.Outbox;
import java.time.Duration;
import java.time.Instant;
import java.util.Date;
import java.util.HashMap;
import java.util.Map;
import org.quartz.Scheduler;
import org.quartz.SchedulerException;
import org.quartz.Trigger;
import org.quartz.TriggerKey;
import org.quartz.impl.matchers.GroupMatcher;
import org.springframework.stereotype.Component;
import org.springframework.transaction.support.TransactionTemplate;

@Component
class MoveFromQuartz {
    private final Scheduler quartz;
    private final Bookings bookings;
    private final Outbox outbox;
    private final TransactionTemplate transaction;

    MoveFromQuartz(Scheduler quartz, Bookings bookings, Outbox outbox, TransactionTemplate transaction) {
        this.quartz = quartz;
        this.bookings = bookings;
        this.outbox = outbox;
        this.transaction = transaction;
    }

    void moveAll() throws SchedulerException {
        for (TriggerKey key : quartz.getTriggerKeys(GroupMatcher.triggerGroupEquals("remind"))) {
            transaction.executeWithoutResult(status -> {
                try {
                    move(key);
                } catch (SchedulerException e) {
                    throw new IllegalStateException("Cannot move " + key, e);
                }
            });
        }
    }

    private void move(TriggerKey key) throws SchedulerException {
        String booking = key.getName();
        bookings.lock(booking);
        Trigger trigger = quartz.getTrigger(key);
        if (trigger == null || quartz.getTriggerState(key) != Trigger.TriggerState.NORMAL) {
            return;
        }
        Date due = trigger.getNextFireTime();
        if (due == null || due.toInstant().isBefore(Instant.now().plus(Duration.ofMinutes(10)))) {
            return;
        }
        boolean repeats = trigger.getFireTimeAfter(due) != null;
        if (repeats) {
            return;
        }
        Map<String, Object> data =
                new HashMap<>(quartz.getJobDetail(trigger.getJobKey()).getJobDataMap());
        data.putAll(trigger.getJobDataMap());
        quartz.unscheduleJob(key);
        outbox.scheduleOrReplace("remind", "remind-" + booking)
                .at(due.toInstant())
                .payload(data.isEmpty() ? booking : data)
                .send();
    }
}
