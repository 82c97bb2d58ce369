package com.example.migration;

import io.bosingak.spring.outbox.DatabaseServer;
import org.springframework.test.context.DynamicPropertyRegistry;
import org.springframework.test.context.DynamicPropertySource;

class MoveStoredJobsOnPostgreSqlTest extends MoveStoredJobsTest {
    @DynamicPropertySource
    static void ownDatabase(DynamicPropertyRegistry properties) throws Exception {
        String url = DatabaseServer.POSTGRESQL.createDatabase();
        properties.add("spring.datasource.url", () -> url);
    }

    @Override
    Dialect dialect() {
        return new Dialect("TIMESTAMPTZ", "TIMESTAMPTZ", "BYTEA", "tables_postgres.sql", "PostgreSQLDelegate");
    }
}
