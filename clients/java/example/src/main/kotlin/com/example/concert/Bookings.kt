package com.example.concert

import io.bosingak.Bosingak
import io.bosingak.Command
import io.bosingak.ScheduleBuilder
import io.bosingak.model.Order
import io.bosingak.model.OrderEvent
import io.bosingak.spring.TriggerHandler
import io.bosingak.spring.outbox.Outbox
import java.time.Duration
import java.time.Instant
import org.springframework.jdbc.core.simple.JdbcClient
import org.springframework.stereotype.Component
import org.springframework.transaction.annotation.Transactional

/** The message that Kafka gets a day before the concert. */
data class Reminder(val userId: String, val concert: String, val seat: String)

/** Keeps the table `bookings`, and a reminder for each booking, in step with the orders and the start. */
@Component
class Bookings(private val bosingak: Bosingak, private val jdbc: JdbcClient, private val outbox: Outbox) {
    @TriggerHandler(topic = TOPIC)
    @Transactional
    fun record(order: OrderEvent) {
        if (order.state == Order.State.PENDING || order.state == Order.State.FAILED) return
        val startsAt = followStart(order.saleId)
        // The event item.dates_changed is about no order.
        if (order.id.isEmpty()) return
        val booked = order.state == Order.State.COMPLETED
        val seat = order.seats.single()

        // Events can repeat and overtake each other. The insert locks the row, and only a higher version changes it.
        jdbc.sql("INSERT INTO bookings VALUES (?, ?, ?, ?, FALSE, 0, -1) ON DUPLICATE KEY UPDATE version = version")
            .params(order.saleId, order.id, order.userId, seat)
            .update()
        val won = if (booked) order.priceWon - order.refundWon else 0
        val sql = "UPDATE bookings SET booked = ?, won = ?, version = ? WHERE concert = ? AND id = ? AND version < ?"
        val changed = jdbc.sql(sql)
            .params(booked, won, order.version, order.saleId, order.id, order.version)
            .update()
        if (changed == 0) return

        // A later event, such as the use of the ticket, must not send the reminder again.
        val reminder = Reminder(order.userId, order.saleId, seat)
        remind(order.id, reminder, startsAt.takeIf { booked }, outbox::scheduleOnce)
    }

    /** Returns the concert's start, or null while it has none. If that has changed, it moves all reminders. */
    private fun followStart(concert: String): Instant? {
        // The insert locks the row, so that no booking gets the former start after the others have moved.
        jdbc.sql("INSERT INTO concerts VALUES (?, 0) ON DUPLICATE KEY UPDATE id = id").param(concert).update()
        val startsAt = bosingak.sale(concert).get().items.single().startsAt
        val millis = startsAt?.toEpochMilli() ?: 0L
        val changed = jdbc.sql("UPDATE concerts SET starts_at_ms = ? WHERE id = ? AND starts_at_ms <> ?")
            .params(millis, concert, millis)
            .update()
        if (changed == 0) return startsAt

        jdbc.sql("SELECT id, user_id, seat FROM bookings WHERE concert = ? AND booked")
            .param(concert)
            .query { row, _ ->
                row.getString("id") to Reminder(row.getString("user_id"), concert, row.getString("seat"))
            }
            .list()
            .forEach { (orderId, reminder) -> remind(orderId, reminder, startsAt, outbox::scheduleOrReplace) }
        return startsAt
    }

    /** Schedules an order's reminder, or cancels it if there is no start. */
    private fun remind(
        orderId: String,
        reminder: Reminder,
        startsAt: Instant?,
        schedule: (topic: String, id: String) -> ScheduleBuilder<Command>,
    ) {
        val id = "remind-${reminder.concert}=$orderId"
        if (startsAt == null) {
            outbox.cancel(id)
            return
        }
        schedule("concert-reminders", id)
            .at(startsAt - Duration.ofDays(1))
            .shardKey(reminder.userId)
            .payload(reminder)
            .send()
    }

    companion object {
        const val TOPIC = "concert-orders"
    }
}
