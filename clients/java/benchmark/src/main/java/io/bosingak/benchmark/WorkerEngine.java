package io.bosingak.benchmark;

import io.bosingak.Bosingak;
import io.bosingak.Command;
import io.bosingak.model.Trigger.State;
import io.bosingak.worker.Worker;
import java.time.Instant;
import java.util.List;
import java.util.function.Consumer;
import java.util.stream.IntStream;

/** The Java worker, with default settings except for its concurrency. */
final class WorkerEngine implements Burst.Engine {
    private static final int BATCH = 1000;

    private final Bosingak client;
    private final int threads;
    private Worker worker;

    WorkerEngine(Bosingak client, int threads) {
        this.client = client;
        this.threads = threads;
    }

    @Override
    public void store(String name, int count, Instant due) {
        IntStream.range(0, (count + BATCH - 1) / BATCH).parallel().forEach(batch -> {
            List<Command> commands = IntStream.range(batch * BATCH, Math.min((batch + 1) * BATCH, count))
                    .mapToObj(number -> client.schedule(name, name + "-" + number)
                            .at(due)
                            .payload(Payloads.of(number))
                            .build())
                    .toList();
            client.sendAll(commands);
        });
    }

    @Override
    public void start(String name, Consumer<String> handled) {
        worker = Worker.builder(client)
                .concurrency(threads)
                .handler(name, delivery -> handled.accept(delivery.id()))
                .build()
                .start();
    }

    @Override
    public void wake() {
        // The open poll returns by itself.
    }

    @Override
    public boolean isCompleting() {
        return worker.status().running() > 0;
    }

    @Override
    public long stop(String name) {
        worker.stop();
        worker.join();
        return client.list().topic(name).state(State.SCHEDULED, State.FIRED, State.DEAD_LETTERED).stream()
                .count();
    }
}
