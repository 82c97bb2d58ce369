package io.bosingak.tests;

import static io.bosingak.tests.Support.HOUR;
import static io.bosingak.tests.Support.assertContains;
import static io.bosingak.tests.Support.await;
import static io.bosingak.tests.Support.until;
import static io.bosingak.tests.Support.untilState;
import static java.util.Map.entry;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.bosingak.Bosingak;
import io.bosingak.IfExists;
import io.bosingak.ScheduleBuilder;
import io.bosingak.json.Json;
import io.bosingak.model.Scheduled;
import io.bosingak.model.Trigger;
import io.bosingak.worker.GiveUpException;
import io.bosingak.worker.Handler;
import io.bosingak.worker.HandlerOptions;
import io.bosingak.worker.RetryException;
import io.bosingak.worker.SnoozeException;
import io.bosingak.worker.Worker;
import java.io.IOException;
import java.io.PrintStream;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.UndeclaredThrowableException;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;
import java.util.function.UnaryOperator;
import java.util.stream.IntStream;
import java.util.stream.Stream;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;

/** The failures and stops that are particular to Java. tests/conformance has those that all workers share. */
@SuppressWarnings("serial")
class WorkerFailureTest {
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
        return client.schedule(topic, id).after(Duration.ZERO).backoff(HOUR, HOUR);
    }

    /** Waits for the first report of a job, and returns its effect and the last error. */
    private String reported(String id) {
        until("a report of " + id, () -> !client.get(id).lastError().isEmpty());
        Trigger trigger = client.get(id);
        String effect =
                trigger.state() == Trigger.State.DEAD_LETTERED ? "dead" : trigger.failures() == 0 ? "snooze" : "retry";
        return effect + ": " + trigger.lastError();
    }

    private static Exception group(Exception... members) {
        Exception group = new IOException("several");
        Stream.of(members).forEach(group::addSuppressed);
        return group;
    }

    private static class Unprintable extends RuntimeException {
        Unprintable(Throwable cause) {
            super(cause);
        }

        @Override
        public String getMessage() {
            throw new AssertionError();
        }
    }

    private static class NoCause extends RuntimeException {
        @Override
        public synchronized Throwable getCause() {
            throw new AssertionError();
        }
    }

    private static class NullText extends RuntimeException {
        @Override
        @SuppressWarnings("ToStringReturnsNull")
        public String toString() {
            return null;
        }
    }

    @Test
    void anExceptionOfAnyShapeHasItsOutcomeAndNamesItsRootCause() {
        IOException root = new IOException("disk full");
        String because = "; caused by java.io.IOException: disk full";
        SnoozeException snooze = new SnoozeException("busy", HOUR);
        RetryException retry = new RetryException("later", HOUR);
        SnoozeException notClosed = new SnoozeException("busy", HOUR);
        notClosed.addSuppressed(root);
        Map<Exception, String> cases = Map.ofEntries(
                entry(notClosed, "snooze: busy; also " + root),
                entry(group(group(snooze), root), "retry: " + root + "; also " + snooze),
                entry(new CompletionException(new ExecutionException(snooze)), "snooze: busy"),
                entry(new UndeclaredThrowableException(new InvocationTargetException(retry)), "retry: later"),
                entry(new Unprintable(new GiveUpException("no", root)), "dead: no" + because),
                entry(new GiveUpException("outer", snooze), "dead: outer; caused by " + snooze),
                entry(group(snooze, root, new CompletionException(retry)), "retry: later"),
                entry(group(retry, group(new GiveUpException("no")), snooze), "dead: no"),
                entry(group(snooze, new SnoozeException("longer", HOUR.plus(HOUR)), snooze), "snooze: longer"),
                entry(new CompletionException(root), "retry: java.util.concurrent.CompletionException: " + root),
                entry(
                        new UndeclaredThrowableException(new IllegalStateException("between", root)),
                        "retry: java.lang.reflect.UndeclaredThrowableException" + because),
                entry(new Unprintable(root), "retry: " + Unprintable.class.getName() + because),
                entry(group(root), "retry: java.io.IOException: several; also " + root),
                entry(new NoCause(), "retry: " + NoCause.class.getName()),
                entry(new NullText(), "retry: " + NullText.class.getName()),
                entry(
                        new IOException("x".repeat(5000), root),
                        "retry: " + ("java.io.IOException: " + "x".repeat(1024)).substring(0, 1024 - because.length())
                                + because));
        List<Exception> errors = List.copyOf(cases.keySet());
        IntStream.range(0, errors.size()).forEach(i -> job("t", "" + i).send());
        start(worker -> worker.concurrency(1)
                .interceptor((delivery, next) -> {
                    throw errors.get(Integer.parseInt(delivery.id()));
                })
                .handler("t", delivery -> {}));
        assertEquals(
                errors.stream().map(cases::get).toList(),
                IntStream.range(0, errors.size())
                        .mapToObj(i -> reported("" + i))
                        .toList());
    }

    @Test
    void aFailureBesideASnoozeWaitsAtLeastForIt() throws Exception {
        try (Proxy proxy = new Proxy(Proxy.Call::forward)) {
            client = proxy.client();
            job("t", "a").send();
            start(worker -> worker.handler("t", delivery -> {
                throw group(new SnoozeException("busy", HOUR), new IOException("bug"));
            }));
            assertContains(reported("a"), "retry: java.io.IOException: bug");
            stopWorkers();
            assertContains(proxy.calls("work/complete").get(0).body(), "\"3600s\",\"atLeast\":true");
        }
    }

    /** The program of a child process. One handler exits while another runs. Using Support would start a node. */
    static final class Exits {
        public static void main(String[] arguments) {
            CountDownLatch running = new CountDownLatch(1);
            Worker.builder(Bosingak.builder()
                            .addresses(arguments[0])
                            .namespace(arguments[1])
                            .timeout(Duration.ofHours(1))
                            .build())
                    .drainTimeout(Duration.ZERO)
                    .handler("t", delivery -> {
                        if (delivery.id().equals("exits")) {
                            running.await();
                            System.exit(3);
                        }
                        running.countDown();
                        new CountDownLatch(1).await();
                    })
                    .build()
                    .run();
        }
    }

    @Test
    void aHandlerThatExitsFailsItsAttemptAndInterruptsTheOthers() throws Exception {
        job("t", "exits").send();
        job("t", "other").send();
        Process child = new ProcessBuilder(
                        Path.of(System.getProperty("java.home"), "bin", "java").toString(),
                        "-XX:TieredStopAtLevel=1",
                        "-cp",
                        System.getProperty("java.class.path"),
                        Exits.class.getName(),
                        Support.NODE.addresses().get(0),
                        client.namespace())
                .start();
        try {
            assertTrue(child.waitFor(Support.PATIENCE.toSeconds(), TimeUnit.SECONDS));
        } finally {
            child.destroyForcibly();
        }
        assertEquals(3, child.exitValue());
        assertEquals(
                "retry: the lease of exits was lost: its handler has called java.lang.System.exit", reported("exits"));
        assertContains(reported("other"), "snooze: ");
    }

    @Test
    void anInterruptionNamesItsCause() throws Exception {
        try (Proxy proxy = new Proxy(Proxy.Call::forward)) {
            client = proxy.client();
            job("t", "a").send();
            start(worker -> worker.drainTimeout(Duration.ZERO).handler("t", delivery -> {
                started.countDown();
                new CountDownLatch(1).await();
            }));
            await(started);
            stopWorkers();
            assertContains(proxy.calls("work/complete").get(0).body(), "SNOOZE_CAUSE_INTERRUPTED");
            assertContains(reported("a"), "snooze: ");
        }
    }

    @Test
    void aStopDuringAnOutageEndsBeforeTheClientsTimeoutAndNamesTheUnreportedJobs() throws Exception {
        PrintStream log = System.err;
        List<String> lines = new CopyOnWriteArrayList<>();
        System.setErr(new PrintStream(log, true) {
            @Override
            public void println(String line) {
                lines.add(line);
                super.println(line);
            }
        });
        try (Proxy proxy =
                new Proxy(call -> started.getCount() == 0 ? Proxy.Reply.problem(503, "UNAVAILABLE") : call.forward())) {
            client = Support.builder()
                    .addresses(proxy.address())
                    .timeout(Support.PATIENCE.multipliedBy(2))
                    .build();
            job("t", "unreported").send();
            start(worker -> worker.handler("t", delivery -> {
                started.countDown();
                new CountDownLatch(1).await();
            }));
            await(started);
            Worker worker = workers.get(0);
            worker.stopNow();
            until("the worker to end", () -> worker.status().state() == Worker.State.STOPPED);
            assertTrue(lines.stream().anyMatch(line -> line.matches(".*were not reported.*: unreported")));
        } finally {
            System.setErr(log);
        }
    }

    @Test
    void theTimeoutAppliesToAnExceptionWhoseMessageHangs() {
        job("t", "a").send();
        start(worker -> worker.handler("t", HandlerOptions.DEFAULT.withTimeout(Duration.ofMillis(200)), delivery -> {
            throw new IOException() {
                @Override
                public String getMessage() {
                    finish.acquireUninterruptibly();
                    return "late";
                }
            };
        }));
        assertContains(reported("a"), "its timeout of 0.2s");
    }

    @Test
    void aFailureOrATimeLimitUsesNoAttemptUntilThePreparationHasEnded() {
        client.call("PATCH", "topics/limited", Map.of("limits", Map.of("maxRunTime", "2s")));
        Handler handler = delivery -> {
            if (delivery.id().equals("late")) {
                until("the timeout", () -> Thread.currentThread().isInterrupted());
            }
            delivery.prepare("the database", () -> {
                switch (delivery.id()) {
                    case "throws" -> throw new IllegalStateException("no connection", new IOException("reset"));
                    case "deaf", "limited" -> finish.acquireUninterruptibly();
                    case "waits" -> finish.acquire();
                    default -> {}
                }
                return null;
            });
            finish.acquire();
        };
        List.of("throws", "late", "deaf", "waits", "prepared")
                .forEach(id -> job("t", id).maxAttempts(1).send());
        job("limited", "limited").maxAttempts(1).send();
        start(worker -> worker.handler("t", HandlerOptions.DEFAULT.withTimeout(Duration.ofSeconds(2)), handler)
                .handler("limited", handler));

        String snooze = "snooze: the database is unavailable: ";
        assertEquals(
                snooze + "java.lang.IllegalStateException: no connection; caused by java.io.IOException: reset",
                reported("throws"));
        for (String id : List.of("late", "deaf", "waits")) {
            assertEquals(snooze + "the lease of " + id + " was lost: it has reached its timeout of 2s", reported(id));
        }
        assertContains(reported("limited"), snooze + "the lease of limited was lost: it has reached the topic's");
        assertContains(reported("prepared"), "dead: the lease of prepared was lost");
    }

    @Test
    void anOutcomeThatANodeCannotParseChangesNoOtherOfItsReport() throws Exception {
        try (Proxy proxy = new Proxy(call -> {
            if (!call.path().equals("work/complete")) {
                return call.forward();
            }
            started.countDown();
            finish.acquire();
            finish.release();
            return call.body().contains("garbled")
                    ? new Proxy.Reply(
                            400, Json.write(Map.of("status", 400, "errors", List.of(Map.of("field", "body")))))
                    : call.forward();
        })) {
            client = proxy.client();
            Map<String, RuntimeException> errors = Map.of(
                    "retried", RetryException.atLeast("throttled", HOUR),
                    "bad", new GiveUpException("garbled"),
                    "snoozed", new SnoozeException("busy", HOUR));
            Set<Thread> threads = ConcurrentHashMap.newKeySet();
            // The garbled outcome is never accepted, so the stop would wait for the whole drain timeout.
            start(worker -> worker.drainTimeout(Duration.ZERO).handler("t", delivery -> {
                if (errors.containsKey(delivery.id())) {
                    threads.add(Thread.currentThread());
                    throw errors.get(delivery.id());
                }
            }));
            // While the first report waits, the other outcomes collect for the second.
            job("t", "first").send();
            await(started);
            List.of("good", "retried", "bad", "snoozed")
                    .forEach(id -> job("t", id).send());
            until(
                    "the threads that threw to end",
                    () -> threads.size() == 3 && threads.stream().noneMatch(Thread::isAlive));
            finish.release();

            untilState(client, "good", Trigger.State.COMPLETED);
            assertEquals(
                    List.of("retry: throttled", "snooze: busy"), List.of(reported("retried"), reported("snoozed")));
            stopWorkers();
        }
    }

    @Test
    void aRestartedTriggerWaitsForItsAbortedHandlerWithoutUsingRunTime() throws Exception {
        try (Proxy proxy = new Proxy(Proxy.Call::forward)) {
            client = proxy.client();
            CountDownLatch ended = new CountDownLatch(1);
            CompletableFuture<Boolean> overlapped = new CompletableFuture<>();
            job("t", "a").send();
            start(worker -> worker.handler("t", delivery -> {
                if (started.getCount() > 0) {
                    started.countDown();
                    finish.acquireUninterruptibly();
                    ended.countDown();
                } else {
                    overlapped.complete(workers.get(0).status().abandoned() == 0 && ended.getCount() > 0);
                }
            }));
            await(started);
            client.abort("a");
            job("t", "a").ifExists(IfExists.RESTART).send();
            until(
                    "the second job to wait or start",
                    () -> overlapped.isDone()
                            || proxy.calls("work/extend").stream()
                                    .anyMatch(call -> call.body().contains("\"notStarted\":true")));
            finish.release();
            assertEquals(
                    1,
                    untilState(client, "a", Trigger.State.COMPLETED).receipt().attempt());
            assertFalse(overlapped.get());
            stopWorkers();
        }
    }

    @Test
    void aThreadIsResetAfterASuccessAndReplacedAfterAnExceptionOrAnInterrupt() {
        ThreadLocal<String> tenant = new InheritableThreadLocal<>();
        Set<String> inherited = ConcurrentHashMap.newKeySet();
        Set<List<Object>> settings = ConcurrentHashMap.newKeySet();
        CountDownLatch handled = new CountDownLatch(120);
        List<String> endings = List.of("returns", "throws", "interrupted");
        client.sendAll(IntStream.range(0, 120)
                .mapToObj(i -> job("t", "j" + i).payload(endings.get(i % 3)).build())
                .toList());
        start(worker -> worker.concurrency(1).handler("t", delivery -> {
            Thread thread = Thread.currentThread();
            inherited.add(String.valueOf(tenant.get()));
            settings.add(List.of(thread.isInterrupted(), thread.getPriority(), thread.getContextClassLoader()));
            tenant.set(delivery.payloadText());
            thread.setPriority(Thread.MIN_PRIORITY);
            thread.setContextClassLoader(ClassLoader.getPlatformClassLoader());
            handled.countDown();
            if (tenant.get().equals("throws")) {
                throw new SnoozeException("busy", HOUR);
            } else if (tenant.get().equals("interrupted")) {
                thread.interrupt();
            }
        }));
        until("all jobs", () -> handled.getCount() == 0);
        assertEquals(Set.of("null", "returns"), inherited);
        ClassLoader loader = Thread.currentThread().getContextClassLoader();
        assertEquals(Set.of(List.of(false, Thread.NORM_PRIORITY, loader)), settings);
    }

    @Test
    void anErrorInTheWorkersOwnThreadStillEndsWithAllJobsReported() throws Exception {
        PrintStream log = System.err;
        System.setErr(new PrintStream(log, true) {
            @Override
            public void println(String line) {
                if (line.contains("Abandoning") && line.contains("out-of-memory")) {
                    throw new OutOfMemoryError("injected");
                }
                super.println(line);
            }
        });
        try {
            job("t", "a").maxAttempts(1).send();
            Worker running = start(worker -> worker.drainTimeout(Duration.ZERO)
                    .handler("t", delivery -> {
                        started.countDown();
                        new CountDownLatch(1).await();
                    })
                    .handler(
                            "hangs",
                            HandlerOptions.DEFAULT.withTimeout(Duration.ofMillis(1)),
                            delivery -> finish.acquireUninterruptibly()));
            await(started);
            job("hangs", "out-of-memory").send();
            assertContains(
                    assertThrows(IllegalStateException.class, running::join).getMessage(), "injected");
            assertContains(reported("out-of-memory"), "its timeout");
            assertContains(reported("a"), "snooze: ");
        } finally {
            System.setErr(log);
        }
    }
}
