package io.bosingak.tests;

import static io.bosingak.tests.Support.PATIENCE;
import static io.bosingak.tests.Support.assertContains;
import static io.bosingak.tests.Support.assertInvalid;
import static io.bosingak.tests.Support.await;
import static io.bosingak.tests.Support.until;
import static io.bosingak.tests.Support.untilState;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNotNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.bosingak.Bosingak;
import io.bosingak.ScheduleBuilder;
import io.bosingak.error.ConfigurationException;
import io.bosingak.model.OrderEvent;
import io.bosingak.model.Receipt;
import io.bosingak.model.Scheduled;
import io.bosingak.model.Trigger;
import io.bosingak.worker.Delivery;
import io.bosingak.worker.HandlerOptions;
import io.bosingak.worker.LeaseLostException;
import io.bosingak.worker.RetryException;
import io.bosingak.worker.SnoozeException;
import io.bosingak.worker.Worker;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.List;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.UnaryOperator;
import java.util.stream.IntStream;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;

class WorkerTest {
    private final List<Worker> workers = new ArrayList<>();
    private final CountDownLatch started = new CountDownLatch(1);
    private final Semaphore finish = new Semaphore(0);
    private Bosingak client = Support.builder().build();

    @AfterEach
    void stopWorkers() {
        finish.release(1000);
        workers.forEach(Worker::close);
    }

    private Worker start(UnaryOperator<Worker.Builder> settings) {
        Worker worker = settings.apply(Worker.builder(client).pollWait(Duration.ofMillis(50)))
                .build();
        workers.add(worker);
        return worker.start();
    }

    private ScheduleBuilder<Scheduled> job(String topic, String id) {
        return client.schedule(topic, id).after(Duration.ZERO).backoff(Duration.ofMillis(1), Duration.ofMillis(1));
    }

    private void scheduleJobs(int count) {
        client.sendAll(IntStream.range(0, count)
                .mapToObj(number -> job("t", "j" + number).build())
                .toList());
    }

    private long completed() {
        return client.list().state(Trigger.State.COMPLETED).stream().count();
    }

    private void block(Delivery delivery) throws InterruptedException {
        started.countDown();
        finish.acquire();
    }

    private int attemptsToComplete(String id) {
        return untilState(client, id, Trigger.State.COMPLETED).receipt().attempt();
    }

    private String deadLetter(String id) {
        return untilState(client, id, Trigger.State.DEAD_LETTERED).lastError();
    }

    @Test
    void anInterceptorWrapsTheHandlerAndTheReceiptNamesTheWorker() {
        List<String> seen = new CopyOnWriteArrayList<>();
        job("t", "a").send();
        Instant created = client.get("a").created();
        start(worker -> worker.name("w")
                .interceptor((delivery, next) -> {
                    seen.add(delivery.attempt() + " " + delivery.created());
                    next.handle(delivery);
                })
                .handler("t", delivery -> seen.add("handled")));
        assertEquals(
                "w", untilState(client, "a", Trigger.State.COMPLETED).receipt().executor());
        assertEquals(List.of("1 " + created, "handled"), seen);
    }

    @Test
    void fastHandlersGetPrefetchedJobsAndAStuckOneReleasesThemWithoutAnAttempt() throws Exception {
        int count = 300;
        scheduleJobs(count);
        Set<String> handled = ConcurrentHashMap.newKeySet();
        AtomicReference<Worker> self = new AtomicReference<>();
        self.set(Worker.builder(client)
                .concurrency(1)
                .handler("t", delivery -> {
                    handled.add(delivery.id());
                    // With one slot, only prefetching lets the worker hold several jobs.
                    if (started.getCount() > 0 && self.get().status().running() > 10) {
                        block(delivery);
                    }
                })
                .build());
        workers.add(self.get().start());
        await(started);
        until("the waiting jobs to be released", () -> self.get().status().running() == 1);

        start(worker -> worker.prefetch(0).handler("t", delivery -> handled.add(delivery.id())));
        until("the other worker to handle the rest", () -> handled.size() == count);
        finish.release();
        until("all completions", () -> completed() == count);
        assertTrue(client.list().stream().allMatch(trigger -> trigger.receipt().attempt() == 1));
    }

    @Test
    void jobsThatWaitForTheirReportsMakeRoomUpToALimitUnlessPrefetchingIsOff() throws Exception {
        // Each row has the setting, and the fewest and most jobs that the worker then takes.
        for (int[] row : new int[][] {{0, 4, 4}, {4, 9, 16}}) {
            CountDownLatch answers = new CountDownLatch(1);
            try (Proxy proxy = new Proxy(call -> {
                if (call.path().equals("work/complete")) {
                    await(answers);
                }
                return call.forward();
            })) {
                client = proxy.client();
                scheduleJobs(40);
                Set<String> handled = ConcurrentHashMap.newKeySet();
                start(worker ->
                        worker.concurrency(4).prefetch(row[0]).handler("t", delivery -> handled.add(delivery.id())));
                until("the jobs", () -> handled.size() >= row[1]);
                int renewals = proxy.calls("work/extend").size();
                until("two more renewals", () -> proxy.calls("work/extend").size() >= renewals + 2);
                assertTrue(handled.size() <= row[2], handled::toString);
                answers.countDown();
                until("all completions", () -> completed() == 40);
                stopWorkers();
            }
        }
    }

    @Test
    void aBacklogOfOutcomesDoesNotWaitForTheReportInFlight() throws Exception {
        try (Proxy proxy = new Proxy(call -> {
            if (call.path().equals("work/complete") && call.body().contains("\"first\"")) {
                block(null);
            }
            return call.forward();
        })) {
            // The first report must not time out, and thereby let the others pass.
            client = Support.builder()
                    .addresses(proxy.address())
                    .timeout(Support.HOUR)
                    .build();
            job("t", "first").send();
            start(worker -> worker.concurrency(100).handler("t", delivery -> {}));
            await(started);
            scheduleJobs(250);
            until("the other completions", () -> completed() == 250);
            stopWorkers();
        }
    }

    @Test
    void fastHandlersThatBeginToBlockGetAllThreads() throws Exception {
        scheduleJobs(300);
        AtomicInteger handled = new AtomicInteger();
        start(worker -> worker.concurrency(20).handler("t", delivery -> {
            if (handled.incrementAndGet() > 200) {
                block(delivery);
            }
        }));
        until("all threads to block", () -> finish.getQueueLength() == 20);
        until("the other jobs to be released", () -> workers.get(0).status().running() == 20);
        finish.release(100);
        until("all completions", () -> completed() == 300);
        assertEquals(300, handled.get());
    }

    @Test
    void anUnreadablePayloadAndAnErrorFollowTheRetryPolicy() {
        job("event", "a").maxAttempts(2).payload("{").send();
        job("error", "b").maxAttempts(2).send();
        start(worker -> worker.handler("event", delivery -> delivery.payload(OrderEvent.class))
                .handler("error", delivery -> {
                    throw new StackOverflowError("broken \ud800");
                }));
        assertContains(deadLetter("a"), OrderEvent.class.getName());
        assertContains(deadLetter("b"), "StackOverflowError: broken");
        assertEquals(
                List.of(2, 2),
                List.of(client.get("a").failures(), client.get("b").failures()));
    }

    @Test
    void aTriggerIsDeliveredOnlyWhileAWorkerHoldsIt() throws Exception {
        job("t", "a").send();
        assertFalse(untilState(client, "a", Trigger.State.FIRED).delivered());
        start(worker -> worker.handler("t", this::block));
        await(started);
        assertTrue(client.get("a").delivered());
        finish.release();
        assertFalse(untilState(client, "a", Trigger.State.COMPLETED).delivered());
    }

    @Test
    void theErrorPageOfAProxyIsAnOutageOnceAPollHasSucceeded() throws Exception {
        AtomicBoolean down = new AtomicBoolean(true);
        Set<String> refused = ConcurrentHashMap.newKeySet();
        try (Proxy proxy = new Proxy(call -> {
            if (!down.get()) {
                return call.forward();
            }
            refused.add(call.path());
            return new Proxy.Reply(404, "<h1>No backend</h1>");
        })) {
            client = proxy.client();
            assertThrows(ConfigurationException.class, start(worker -> worker.handler("t", this::block))::join);

            down.set(false);
            job("t", "a").send();
            Worker running = start(worker -> worker.handler("t", this::block));
            await(started);
            refused.clear();
            down.set(true);
            finish.release(2);
            until("a poll and a report", () -> refused.containsAll(Set.of("work/poll", "work/complete")));
            down.set(false);

            job("t", "b").send();
            assertEquals(List.of(1, 1), List.of(attemptsToComplete("a"), attemptsToComplete("b")));
            running.close();
        }
    }

    @Test
    void anAbortInterruptsTheHandler() throws Exception {
        CompletableFuture<Delivery> interrupted = new CompletableFuture<>();
        job("t", "a").send();
        start(worker -> worker.handler("t", delivery -> {
            try {
                block(delivery);
            } catch (InterruptedException e) {
                interrupted.complete(delivery);
            }
        }));
        await(started);
        assertEquals(Receipt.Execution.MAY_HAVE_RUN, client.abort("a").execution());
        assertThrows(LeaseLostException.class, interrupted.get(PATIENCE.toSeconds(), TimeUnit.SECONDS)::checkLease);
    }

    @Test
    void aTimeoutFailsTheAttemptEvenIfTheHandlerReturnsOrHangs() {
        HandlerOptions options = new HandlerOptions(1, Duration.ofMillis(50));
        job("returns", "a").maxAttempts(1).send();
        job("hangs", "b").maxAttempts(1).send();
        Worker running = start(worker -> worker.handler(
                        "returns", options, delivery -> assertThrows(InterruptedException.class, finish::acquire))
                .handler("hangs", options, delivery -> finish.acquireUninterruptibly()));
        assertContains(deadLetter("a"), "its timeout of 0.05s");
        assertContains(deadLetter("b"), "its timeout of 0.05s");
        assertEquals(1, running.status().abandoned());

        job("hangs", "c").send();
        until("the abandoned handler's slot to be used", () -> finish.getQueueLength() >= 2);
        finish.release(100);
        until("the abandoned handler to end", () -> running.status().abandoned() == 0);
    }

    @Test
    void aHandlerWithItsOwnThreadsHoldsUpNoneOfManyOtherTopics() throws InterruptedException {
        job("slow", "slow-1").send();
        job("slow", "slow-2").send();
        Worker running = start(worker -> {
            IntStream.range(0, 65).forEach(i -> worker.handler("t" + i, delivery -> {}));
            return worker.concurrency(1).handler("slow", HandlerOptions.DEFAULT.withConcurrency(1), this::block);
        });
        await(started);
        client.sendAll(IntStream.range(0, 65)
                .mapToObj(i -> job("t" + i, "id-" + i).build())
                .toList());
        IntStream.range(0, 65).forEach(i -> assertEquals(1, attemptsToComplete("id-" + i)));
        assertEquals(1, finish.getQueueLength());
        assertFalse(running.awaitIdle(Duration.ofMillis(100)));

        finish.release(2);
        assertTrue(running.awaitIdle(PATIENCE));
        assertEquals(Trigger.State.COMPLETED, client.get("slow-1").state());
        assertEquals(Trigger.State.COMPLETED, client.get("slow-2").state());
    }

    @Test
    void theStatusShowsAnOutage() throws Exception {
        AtomicBoolean down = new AtomicBoolean(true);
        try (Proxy proxy = new Proxy(call -> down.get() ? null : call.forward())) {
            client = proxy.client();
            Worker running = start(worker -> worker.handler("t", delivery -> {}));
            until("the outage to show", () -> running.status().error() != null);
            assertEquals(
                    List.of(Worker.State.RUNNING, false),
                    List.of(running.status().state(), running.status().reachable()));
            down.set(false);
            until("the outage to end", () -> running.status().reachable());
            stopWorkers();
        }
    }

    @Test
    void workFromBeforeARestoreIsRejected() throws Exception {
        try (Proxy proxy = new Proxy(call -> {
            Proxy.Reply reply = call.forward();
            boolean restored = call.path().equals("work/poll") && reply.body().contains("\"new\"");
            return restored
                    ? new Proxy.Reply(200, reply.body().replaceAll("\"epoch\":\"\\d+\"", "\"epoch\":\"9\""))
                    : reply;
        })) {
            client = proxy.client();
            Set<String> handled = ConcurrentHashMap.newKeySet();
            job("t", "new").send();
            start(worker -> worker.handler("t", delivery -> handled.add(delivery.id())));
            until("the first job", () -> !handled.isEmpty());
            job("t", "old").send();
            until("a release", () -> proxy.calls("work/complete").stream()
                    .anyMatch(call -> call.body().contains("release")));
            stopWorkers();
            assertEquals(Set.of("new"), handled);
        }
    }

    @Test
    void reportsAskForNoReceipts() throws Exception {
        try (Proxy proxy = new Proxy(Proxy.Call::forward)) {
            client = proxy.client();
            job("t", "a").send();
            start(worker -> worker.handler("t", delivery -> {}));
            assertEquals(1, attemptsToComplete("a"));
            stopWorkers();
            assertContains(proxy.calls("work/complete").get(0).body(), "\"omitReceipts\":true");
        }
    }

    @Test
    void waitingOutcomesShareACallUnlessTheirErrorsAreTooLarge() throws Exception {
        int count = 200;
        Semaphore answers = new Semaphore(0);
        try (Proxy proxy = new Proxy(call -> {
            if (call.path().equals("work/complete")) {
                answers.acquire();
                answers.release();
            }
            return call.forward();
        })) {
            client = proxy.client();
            CountDownLatch handled = new CountDownLatch(2 * count);
            start(worker -> worker.concurrency(2 * count).handler("t", delivery -> {
                handled.countDown();
                if (delivery.id().startsWith("bad")) {
                    // JSON needs six bytes for each of these characters.
                    throw new RetryException("\1".repeat(1024), Duration.ofHours(1));
                }
            }));
            client.sendAll(IntStream.range(0, 2 * count)
                    .mapToObj(i -> job("t", (i % 2 == 0 ? "good-" : "bad-") + i).build())
                    .toList());
            await(handled);
            answers.release();
            stopWorkers();
            List<Integer> sizes = proxy.calls("work/complete").stream()
                    .map(call -> call.body().split("\"generation\"", -1).length - 1)
                    .toList();
            assertTrue(sizes.stream().anyMatch(size -> size > 64), sizes::toString);
            assertEquals(
                    2 * count,
                    client.list().topic("t").stream()
                            .filter(trigger -> trigger.state() == Trigger.State.COMPLETED
                                    || !trigger.lastError().isEmpty())
                            .count());
        }
    }

    @Test
    void wrongSettingsAreRejected() {
        assertInvalid("handlers", Worker.builder(client)::build);
        assertInvalid("concurrency", () -> Worker.builder(client).concurrency(0));
        assertInvalid(
                "topic", () -> Worker.builder(client).handler("t", this::block).handler("t", this::block));
        assertInvalid("after", () -> assertNotNull(new SnoozeException("", null)));
        assertThrows(IllegalStateException.class, start(worker -> worker.handler("t", this::block))::start);
    }
}
