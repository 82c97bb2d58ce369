package io.bosingak.benchmark;

import io.bosingak.Bosingak;
import io.bosingak.CallInterceptor;
import io.bosingak.spring.outbox.Outbox;
import java.time.Duration;
import java.util.Arrays;
import java.util.Map;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.context.ApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import org.springframework.transaction.support.TransactionTemplate;

/** The time from the start of a commit until the cluster acknowledges its trigger, in an idle Spring application. */
@Configuration(proxyBeanMethods = false)
@EnableAutoConfiguration
class OutboxDelay {
    private static final long PAUSE_MS = 20;
    private static final long STALL_SECONDS = 15;

    // The times at which the relay's calls have returned.
    private final BlockingQueue<Long> acknowledgements = new LinkedBlockingQueue<>();

    @Bean
    CallInterceptor timer() {
        return (call, proceed) -> {
            proceed.run();
            acknowledgements.add(System.nanoTime());
        };
    }

    /** {@code reader} must not be the application's client, whose calls are all taken for the relay's. */
    static Map<String, Object> measure(Bosingak reader, String nodes, String url, int count)
            throws InterruptedException {
        ApplicationContext context = new SpringApplicationBuilder(OutboxDelay.class)
                .properties(Map.of(
                        "bosingak.addresses",
                        nodes,
                        "bosingak.jdbc.initialize-schema",
                        "true",
                        "spring.datasource.url",
                        url,
                        "spring.datasource.password",
                        System.getenv("PGPASSWORD"),
                        "spring.main.banner-mode",
                        "off"))
                .run();
        OutboxDelay application = context.getBean(OutboxDelay.class);
        Outbox outbox = context.getBean(Outbox.class);
        TransactionTemplate transactions = context.getBean(TransactionTemplate.class);
        for (int number = 0; number < 2 * count; number++) {
            application.delayMs(outbox, transactions, "warm-up-" + number);
        }
        double[] delays = new double[count];
        for (int number = 0; number < count; number++) {
            Thread.sleep(PAUSE_MS);
            String id = "outbox-" + number;
            delays[number] = application.delayMs(outbox, transactions, id);
            // Throws if the call that was timed has not scheduled this trigger.
            reader.get(id);
        }
        Arrays.sort(delays);
        Map<String, Object> latency = Map.of("p50", percentile(delays, 50), "p99", percentile(delays, 99));
        return Map.of("latency_ms", latency, "count", count, "pending", 3 * count);
    }

    private double delayMs(Outbox outbox, TransactionTemplate transactions, String id) throws InterruptedException {
        long commit = transactions.execute(status -> {
            outbox.scheduleOrReplace("outbox", id)
                    .after(Duration.ofHours(1))
                    .payload(Payloads.of(0))
                    .send();
            acknowledgements.clear();
            return System.nanoTime();
        });
        Long acknowledged = acknowledgements.poll(STALL_SECONDS, TimeUnit.SECONDS);
        if (acknowledged == null) {
            throw new IllegalStateException(id + " was not sent within " + STALL_SECONDS + " s");
        }
        return (acknowledged - commit) / 1e6;
    }

    private static double percentile(double[] sorted, int percent) {
        return sorted[(sorted.length * percent + 99) / 100 - 1];
    }
}
