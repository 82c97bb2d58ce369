package io.bosingak.model;

import java.time.Duration;
import java.time.Instant;
import java.util.List;
import org.jspecify.annotations.Nullable;

/** A sale with the stock of its items. */
public record Sale(
        String id,
        String title,
        State state,
        @Nullable Instant opensAt,
        @Nullable Instant closesAt,
        List<Item> items,
        long version,
        Availability availability,
        boolean closeWhenSoldOut,
        String rejectionTopic) {
    /** The stages of a sale. */
    public enum State {
        SCHEDULED,
        OPEN,
        CLOSED,
        UNRECOGNIZED
    }

    /** An item and its counters. */
    public record Item(
            String id,
            String name,
            long priceWon,
            boolean onSale,
            int stock,
            int free,
            int held,
            int sold,
            int used,
            int userLimit,
            String show,
            @Nullable Instant startsAt,
            String topic,
            Availability availability,
            String description,
            @Nullable Duration duration) {}

    /** The names of an item's seats, by state. Offer free seats only if the item is ON_SALE. */
    public record Seats(
            List<String> freeSeats, List<String> heldSeats, List<String> soldSeats, Availability availability) {}
}
