package com.example.migration;

import com.github.kagkarlsson.scheduler.ScheduledExecution;
import com.github.kagkarlsson.scheduler.SchedulerClient;
import com.github.kagkarlsson.scheduler.task.TaskInstanceId;
import io.bosingak.spring.outbox.Outbox;
import java.time.Duration;
import java.time.Instant;
import org.springframework.stereotype.Component;
import org.springframework.transaction.support.TransactionTemplate;

@Component
class MoveFromDbScheduler {
    private final SchedulerClient scheduler;
    private final Bookings bookings;
    private final Outbox outbox;
    private final TransactionTemplate transaction;

    MoveFromDbScheduler(SchedulerClient scheduler, Bookings bookings, Outbox outbox, TransactionTemplate transaction) {
        this.scheduler = scheduler;
        this.bookings = bookings;
        this.outbox = outbox;
        this.transaction = transaction;
    }

    void moveAll() {
        for (ScheduledExecution<Object> job : scheduler.getScheduledExecutionsForTask("remind")) {
            transaction.executeWithoutResult(status -> move(job.getTaskInstance()));
        }
    }

    private void move(TaskInstanceId instance) {
        String booking = instance.getId();
        bookings.lock(booking);
        ScheduledExecution<Object> job =
                scheduler.getScheduledExecution(instance).orElse(null);
        if (job == null || job.getExecutionTime().isBefore(Instant.now().plus(Duration.ofMinutes(10)))) {
            return;
        }
        scheduler.cancel(instance);
        outbox.scheduleOrReplace("remind", "remind-" + booking)
                .at(job.getExecutionTime())
                .payload(job.getData() == null ? booking : job.getData())
                .send();
    }
}
