package com.example.migration;

import java.sql.Timestamp;
import java.time.Instant;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.stereotype.Component;

@Component
class Bookings {
    private final JdbcTemplate sql;

    Bookings(JdbcTemplate sql) {
        this.sql = sql;
    }

    void lock(String id) {
        sql.queryForList("SELECT id FROM bookings WHERE id = ? FOR UPDATE", id);
    }

    /** Returns true once, and only if the booking still wants a reminder at this time. */
    boolean claimReminder(String id, Instant due) {
        String claim = "UPDATE bookings SET remind_at = NULL WHERE id = ? AND remind_at < ?";
        // The column may round the time up. MySQL's DATETIME keeps only whole seconds.
        return sql.update(claim, id, Timestamp.from(due.plusSeconds(1))) == 1;
    }
}
