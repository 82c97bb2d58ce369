package com.example.shop;

import io.bosingak.spring.TriggerHandler;
import io.bosingak.spring.outbox.Outbox;
import io.bosingak.worker.Delivery;
import java.util.List;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.web.bind.annotation.PathVariable;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RestController;

@RestController
class Campaigns {
    record Summary(int granted, int failed) {}

    private final Outbox outbox;

    Campaigns(Outbox outbox) {
        this.outbox = outbox;
    }

    @PostMapping("/campaigns/{name}/{users}")
    @Transactional
    public void start(@PathVariable String name, @PathVariable List<String> users) {
        String summary = "summary-{" + name + "}";
        outbox.scheduleOrReplace("summarize", summary).children().send();
        for (String user : users) {
            outbox.schedule("grant-points")
                    .parent(summary)
                    .concurrency(name, 2)
                    .payload(new Points.Grant(user, 50))
                    .send();
        }
        outbox.closeChildren(summary);
        outbox.schedule("announce").dependsOn(summary).payload(summary).send();
    }

    @TriggerHandler(topic = "summarize")
    public void summarize(Delivery delivery) {
        var children = delivery.childCounts();
        delivery.setOutput(new Summary(children.completed(), children.failed()));
    }

    @TriggerHandler(topic = "announce")
    public void announce(String summary, Delivery delivery) {
        System.out.println(delivery.dependency(summary).as(Summary.class));
    }
}
