package io.bosingak.benchmark;

import io.bosingak.Bosingak;
import io.bosingak.Command;
import io.bosingak.ScheduleBuilder;
import io.bosingak.model.Scheduled;
import java.time.Instant;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicLong;
import java.util.stream.Stream;

/** The rate at which threads that share a client schedule triggers. These are due one to two hours later. */
final class Schedules {
    private static final long HOUR_MS = TimeUnit.HOURS.toMillis(1);

    private final Bosingak client;
    private final int batch;
    private final long startMs = System.currentTimeMillis();
    private final AtomicLong numbers = new AtomicLong();
    private final AtomicLong acknowledged = new AtomicLong();
    private volatile boolean over;

    /** A {@code batch} of 1 means single calls. */
    Schedules(Bosingak client, int batch) {
        this.client = client;
        this.batch = batch;
    }

    /** Returns the rate, and the number of triggers that the cluster must now have. */
    Map<String, Object> measure(int threads, int warmUpSeconds, int seconds) throws InterruptedException {
        List<Thread> callers =
                Stream.generate(() -> new Thread(this::call)).limit(threads).toList();
        // One caller does most of the warm-up, because many would leave the JIT compiler no processor time.
        callers.get(0).start();
        TimeUnit.MILLISECONDS.sleep(warmUpSeconds * 700L);
        callers.stream().skip(1).forEach(Thread::start);
        TimeUnit.MILLISECONDS.sleep(warmUpSeconds * 300L);
        long start = System.nanoTime();
        long before = acknowledged.get();
        TimeUnit.SECONDS.sleep(seconds);
        double rate = (acknowledged.get() - before) * 1e9 / (System.nanoTime() - start);
        over = true;
        for (Thread caller : callers) {
            caller.join();
        }
        return Map.of("throughput_per_s", rate, "pending", acknowledged.get());
    }

    private void call() {
        while (!over) {
            if (batch == 1) {
                next().send();
            } else {
                List<Command> commands = new ArrayList<>(batch);
                for (int i = 0; i < batch; i++) {
                    commands.add(next().build());
                }
                client.sendAll(commands);
            }
            acknowledged.addAndGet(batch);
        }
    }

    private ScheduleBuilder<Scheduled> next() {
        long number = numbers.getAndIncrement();
        long dueMs = startMs + HOUR_MS + ThreadLocalRandom.current().nextLong(HOUR_MS);
        return client.schedule("load", "load-" + number)
                .at(Instant.ofEpochMilli(dueMs))
                .payload(Payloads.of(number));
    }
}
