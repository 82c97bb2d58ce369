package com.example.shop;

import static org.assertj.core.api.Assertions.assertThat;

import io.bosingak.spring.outbox.Outbox;
import io.bosingak.test.RecordedCall;
import io.bosingak.test.Recorder;
import java.time.Clock;
import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.boot.test.context.TestConfiguration;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Primary;

@SpringBootTest({
    "spring.datasource.url=jdbc:h2:mem:shop",
    "bosingak.jdbc.initialize-schema=false",
    "bosingak.worker.enabled=false"
})
class OrdersOnH2Test {
    @TestConfiguration
    static class Recording {
        @Bean
        Recorder recorder() {
            return new Recorder(Clock.systemUTC());
        }

        @Bean
        @Primary
        Outbox outbox(Recorder recorder) {
            return new Outbox(recorder.commands());
        }
    }

    @Test
    void anOrderSchedulesItsExpiry(@Autowired Orders orders, @Autowired Recorder recorder) {
        orders.place(201);
        assertThat(recorder.scheduled()).map(RecordedCall::id).contains("expire-201");
    }
}
