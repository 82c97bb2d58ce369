package com.example.migration;

/** The reader's own service, which the jobs of the migration guide call. */
interface Warehouse {
    void reorder();

    void syncStock();
}
