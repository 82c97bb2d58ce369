package io.bosingak.model;

/** Whether an item can be ordered now, or why not. */
public enum Availability {
    UNSPECIFIED,
    ON_SALE,
    /** No unit is free. Held units may become free again. */
    SOLD_OUT,
    NOT_OPEN,
    /** The seller has suspended orders. */
    OFF_SALE,
    /** The item's show has begun. */
    BEGUN,
    CLOSED,
    UNRECOGNIZED
}
