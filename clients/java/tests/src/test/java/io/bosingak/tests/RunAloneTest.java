package io.bosingak.tests;

import static io.bosingak.tests.Support.until;
import static io.bosingak.tests.Support.untilState;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.bosingak.Bosingak;
import io.bosingak.model.Trigger;
import io.bosingak.worker.Delivery;
import io.bosingak.worker.HandlerOptions;
import io.bosingak.worker.Worker;
import java.io.IOException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.CountDownLatch;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.parallel.Isolated;

/** A proxy makes the jobs of the topic {@code alone} run alone. That affects all workers of the JVM. */
@Isolated
class RunAloneTest {
    private final List<Worker> workers = new ArrayList<>();
    private final List<String> started = new CopyOnWriteArrayList<>();
    private final CountDownLatch finish = new CountDownLatch(1);
    private volatile String demand;
    private volatile boolean failsReports;
    private Proxy proxy;
    private Bosingak client;

    @BeforeEach
    void startProxy() throws IOException {
        proxy = new Proxy(this::answer);
        client = proxy.client();
    }

    @AfterEach
    void stop() {
        finish.countDown();
        workers.forEach(Worker::close);
        proxy.close();
    }

    /** With a demand, only an idle report gets such a job. Without one, any poll does. */
    private Proxy.Reply answer(Proxy.Call call) throws Exception {
        if (!call.path().equals("work/poll") || !call.body().contains("alone")) {
            return call.forward();
        }
        boolean isReport = call.body().contains("OCCUPANCY_");
        if (isReport && failsReports) {
            return null;
        }
        String current = demand;
        String request = call.body().replaceAll("\"occupancy\":\"\\w+\",", "");
        boolean gives = current == null || call.body().contains("OCCUPANCY_IDLE");
        Proxy.Reply reply = call.node().send(gives ? request : request.replace("alone", "empty"));
        String body = reply.body().replace("\"runAlone\":false", "\"runAlone\":true");
        String field = current == null ? "" : "\"idleDemand\":\"IDLE_DEMAND_" + (isReport ? current : "WANTED") + "\",";
        return new Proxy.Reply(reply.status(), "{" + field + body.substring(1));
    }

    private Worker start(String... topics) {
        Worker.Builder builder = Worker.builder(client).pollWait(Duration.ofMillis(50));
        for (String topic : topics) {
            builder.handler(topic, HandlerOptions.DEFAULT.withConcurrency(2), this::handle);
        }
        Worker worker = builder.build().start();
        workers.add(worker);
        return worker;
    }

    private void handle(Delivery job) throws InterruptedException {
        started.add(job.id());
        if (job.id().equals("long")) {
            finish.await();
        }
    }

    private void schedule(String topic, String id) {
        client.schedule(topic, id).after(Duration.ZERO).send();
    }

    private void startLongJob(String topic) {
        schedule(topic, "long");
        start(topic);
        until("the long job", () -> started.contains("long"));
    }

    private long count(String verb, String text) {
        return proxy.calls("work/" + verb).stream()
                .filter(call -> call.body().contains(text))
                .count();
    }

    private void finishAndExpect(String... order) {
        finish.countDown();
        until("all jobs", () -> started.size() >= order.length);
        assertEquals(List.of(order), started);
    }

    @Test
    void aDeliveryWaitsForTheJobsOfAllWorkersAndHoldsBackLaterOnes() {
        startLongJob("t");
        schedule("alone", "a");
        start("alone");
        until("a renewal of the waiting job", () -> count("extend", "\"notStarted\":true") > 0);
        schedule("t", "later");
        assertEquals(List.of("long"), started);
        finishAndExpect("long", "a", "later");
        assertEquals(0, count("poll", "OCCUPANCY_"));
    }

    @Test
    void aBusyProcessKeepsWorkingAndGetsTheJobWhenItIsIdle() {
        startLongJob("t");
        demand = "WANTED";
        schedule("alone", "a");
        Worker worker = start("alone");
        until("a report", () -> count("poll", "OCCUPANCY_BUSY") > 0);
        schedule("t", "later");
        untilState(client, "later", Trigger.State.COMPLETED);
        assertFalse(worker.awaitIdle(Duration.ofMillis(100)));
        finishAndExpect("long", "later", "a");
        demand = null;
        assertTrue(worker.awaitIdle(Support.PATIENCE));
    }

    @Test
    void ordinaryWorkRunsBetweenTwoSuchJobs() {
        demand = "WANTED";
        startLongJob("alone");
        start("t");
        schedule("alone", "b");
        schedule("t", "ordinary");
        finishAndExpect("long", "ordinary", "b");
    }

    @Test
    void aDrainStopsAllPoolsUntilAReportFails() {
        demand = "DRAIN";
        startLongJob("alone");
        start("t", "u");
        schedule("t", "ordinary");
        schedule("alone", "b");
        finishAndExpect("long", "b");
        failsReports = true;
        finishAndExpect("long", "b", "ordinary");
    }
}
