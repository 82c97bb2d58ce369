package com.example.shop;

import io.bosingak.spring.outbox.Outbox;
import java.time.Duration;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.web.bind.annotation.PathVariable;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RestController;

@RestController
class Reminders {
    record Reminder(String userId, String text) {}

    private final Outbox outbox;

    Reminders(Outbox outbox) {
        this.outbox = outbox;
    }

    @PostMapping("/users/{userId}/reminder")
    @Transactional
    public void plan(@PathVariable String userId) {
        outbox.scheduleOrReplace("remind", "remind-" + userId)
                .after(Duration.ofMinutes(1))
                .shardKey(userId)
                .payload(new Reminder(userId, "Your cart is waiting"))
                .send();
    }
}
