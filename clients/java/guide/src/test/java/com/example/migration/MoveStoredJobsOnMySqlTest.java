package com.example.migration;

import io.bosingak.spring.outbox.DatabaseServer;
import org.springframework.test.context.DynamicPropertyRegistry;
import org.springframework.test.context.DynamicPropertySource;

class MoveStoredJobsOnMySqlTest extends MoveStoredJobsTest {
    @DynamicPropertySource
    static void ownDatabase(DynamicPropertyRegistry properties) throws Exception {
        String url = DatabaseServer.MYSQL.createDatabase();
        properties.add("spring.datasource.url", () -> url);
    }

    @Override
    Dialect dialect() {
        return new Dialect("DATETIME", "TIMESTAMP(6) NULL", "BLOB", "tables_mysql_innodb.sql", "StdJDBCDelegate");
    }
}
