package io.bosingak.worker;

import io.bosingak.error.BosingakException;
import io.bosingak.error.ConfigurationException;
import io.bosingak.error.Problem;
import io.bosingak.error.UnavailableException;
import io.bosingak.internal.Transport;
import io.bosingak.json.Json;
import java.security.SecureRandom;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicLong;
import org.jspecify.annotations.Nullable;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/** The polls of one pool. It recovers lost responses, and rejects a replaced cluster. */
final class Poller {
    private static final Logger LOG = LoggerFactory.getLogger(Worker.class);
    private static final SecureRandom RANDOM = new SecureRandom();
    // The protocol limits the number and the age of lost polls.
    private static final int LOST_POLLS_MAX = 16;
    private static final long MINUTE_NANOS = TimeUnit.MINUTES.toNanos(1);
    private static final long SEARCH_EVERY_NANOS = TimeUnit.SECONDS.toNanos(5);
    // No job starts during a report of idleness. One node gets at most half of this time.
    private static final Duration OCCUPANCY_TIMEOUT = Duration.ofSeconds(3);

    record Answer(List<Lease> delivered, @Nullable String idleDemand) {}

    private record LostPoll(String id, long failed) {}

    private final WorkCalls calls;
    private final List<String> topics;
    private final AtomicLong epoch;
    private final List<LostPoll> lost = new CopyOnWriteArrayList<>();
    private final Map<Integer, Long> nodeEpochs = new ConcurrentHashMap<>();
    private final Set<String> logged = ConcurrentHashMap.newKeySet();
    private volatile long searchFrom = System.nanoTime();

    /** All pollers of a worker share {@code epoch}, the highest cluster epoch so far. */
    Poller(WorkCalls calls, List<String> topics, AtomicLong epoch) {
        this.calls = calls;
        this.topics = topics;
        this.epoch = epoch;
    }

    /** Returns up to {@code count} jobs, or none after {@code wait}. With an occupancy, it is a report. */
    Answer poll(Slots pool, int count, Duration wait, @Nullable String occupancy) throws InterruptedException {
        Transport.Response response = request(count, pool.concurrency(), wait, occupancy);
        String demand = (String) response.body().get("idleDemand");
        int node = response.node();
        List<Lease> leases = ((List<?>) response.body().get("deliveries"))
                .stream().map(job -> new Lease((Wire.Polled) job, pool)).toList();
        if (leases.isEmpty()) {
            search(node);
            return new Answer(leases, demand);
        }
        long seen = leases.stream()
                .mapToLong(lease -> lease.job.token().epoch())
                .max()
                .orElseThrow();
        nodeEpochs.put(node, seen);
        if (seen < epoch.accumulateAndGet(seen, Math::max)) {
            reject(node, seen, leases);
            return new Answer(List.of(), null);
        }
        return new Answer(leases, demand);
    }

    private Transport.Response request(int count, int handlers, Duration wait, @Nullable String occupancy) {
        String id = Long.toString(RANDOM.nextLong(1, Long.MAX_VALUE));
        synchronized (this) {
            lost.removeIf(poll -> System.nanoTime() - poll.failed() >= MINUTE_NANOS);
        }
        List<String> lostIds = lost.stream().map(LostPoll::id).toList();
        Map<String, Object> body = Json.object("topics", topics, "max", count, "wait", wait, "handlers", handlers);
        body.putAll(Map.of("pollId", id, "lostPollIds", lostIds, "acceptsOffers", true, "reportsOccupancy", true));
        Duration timeout = calls.transport().timeout();
        if (occupancy != null) {
            body.put("occupancy", occupancy);
            timeout = OCCUPANCY_TIMEOUT;
        }
        try {
            Transport.Response response = calls.poll(body, wait, timeout);
            if (response.body().get("deliveries") == null) {
                String address = calls.transport().address(response.node());
                throw new ConfigurationException(Problem.of(200, "", address + " is not a node"));
            }
            return response;
        } catch (BosingakException e) {
            if (e instanceof UnavailableException outage ? outage.outcomeUnknown() : !WorkCalls.isRejection(e)) {
                rememberLost(id);
            }
            throw e;
        }
    }

    private synchronized void rememberLost(String id) {
        if (lost.size() == LOST_POLLS_MAX) {
            // The first polls of an outage are the most likely ones to have reached a node, so they stay.
            lost.remove(LOST_POLLS_MAX / 2);
        }
        lost.add(new LostPoll(id, System.nanoTime()));
    }

    private void reject(int node, long seen, List<Lease> leases) throws InterruptedException {
        if (logged.add(node + "/" + seen)) {
            LOG.error(
                    "Rejecting work from {}: its cluster epoch {} is lower than {}, so a restore has replaced its"
                            + " cluster. Stop that node, or restart this worker if that cluster is the right one",
                    calls.transport().address(node),
                    seen,
                    epoch);
        }
        try {
            calls.call(
                    "complete",
                    Json.object(
                            "outcomes",
                            leases.stream()
                                    .map(lease -> Wire.outcome(lease, Outcome.RELEASE))
                                    .toList()),
                    Duration.ofSeconds(1));
        } catch (BosingakException e) {
            LOG.debug("The rejected work was not released, so its leases will expire", e);
        }
        calls.transport().leave(node);
        Thread.sleep(500);
    }

    /** Leaves an idle node that may be from before a restore. Only deliveries show that, and it may have none. */
    private void search(int node) {
        if (epoch.get() > 1
                && nodeEpochs.getOrDefault(node, 0L) != epoch.get()
                && System.nanoTime() - searchFrom >= 0) {
            searchFrom = System.nanoTime() + SEARCH_EVERY_NANOS;
            calls.transport().leave(node);
        }
    }
}
