package com.example.shop;

import io.bosingak.spring.TriggerHandler;
import io.bosingak.spring.outbox.Outbox;
import java.time.Duration;
import org.springframework.http.ResponseEntity;
import org.springframework.jdbc.core.simple.JdbcClient;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.PathVariable;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RestController;

@RestController
class Orders {
    record Expiry(long orderId) {}

    private final JdbcClient jdbc;
    private final Outbox outbox;

    Orders(JdbcClient jdbc, Outbox outbox) {
        this.jdbc = jdbc;
        this.outbox = outbox;
    }

    @PostMapping("/orders/{id}")
    @Transactional
    public void place(@PathVariable long id) {
        jdbc.sql("INSERT INTO orders VALUES (?, 'UNPAID')").param(id).update();
        outbox.scheduleOnce("expire-order", "expire-" + id)
                .after(Duration.ofSeconds(10))
                .payload(new Expiry(id))
                .send();
    }

    @PostMapping("/orders/{id}/pay")
    @Transactional
    public void pay(@PathVariable long id) {
        if (change(id, "PAID")) {
            outbox.cancel("expire-" + id);
        }
    }

    @TriggerHandler(topic = "expire-order", maxAttempts = 50, maxBackoff = "10m")
    public void expire(Expiry expiry) {
        change(expiry.orderId(), "EXPIRED");
    }

    @GetMapping("/orders/{id}")
    public ResponseEntity<String> state(@PathVariable long id) {
        return ResponseEntity.of(jdbc.sql("SELECT state FROM orders WHERE id = ?")
                .param(id)
                .query(String.class)
                .optional());
    }

    private boolean change(long id, String state) {
        String sql = "UPDATE orders SET state = ? WHERE id = ? AND state = 'UNPAID'";
        return jdbc.sql(sql).params(state, id).update() == 1;
    }
}
