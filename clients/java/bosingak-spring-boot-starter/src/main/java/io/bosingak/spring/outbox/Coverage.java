package io.bosingak.spring.outbox;

import io.bosingak.spring.jdbc.Database.Session;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.TimeUnit;
import java.util.stream.Collectors;
import org.jspecify.annotations.Nullable;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;
import org.springframework.dao.DataAccessException;
import org.springframework.transaction.IllegalTransactionStateException;

/**
 * Finds the relay that reads the table into which a caller is about to insert.
 *
 * <p>It compares where the connections lead, and so needs to know nothing about the application's routing. A known
 * {@link Location} costs one statement.
 */
final class Coverage {
    private static final Logger LOG = LoggerFactory.getLogger(Coverage.class);

    private static final int PROBE_SECONDS_MAX = 10;
    private static final String ADVICE =
            "Name that shard or tenant in bosingak.jdbc.targets, or in a DataSourceTargets bean";

    private final Relays relays;
    private final RelayThreads threads;
    private final Map<Relay, Probe> probes = new ConcurrentHashMap<>();
    private final Map<Location, Relay> known = new ConcurrentHashMap<>();
    private final Set<Location> foreign = ConcurrentHashMap.newKeySet();

    Coverage(Relays relays, RelayThreads threads) {
        this.relays = relays;
        this.threads = threads;
        // An early probe spares the first callers the wait for a second connection.
        relays.watch(current -> {
            probes.keySet().retainAll(current);
            known.values().retainAll(current);
            current.stream().filter(relay -> !probes.containsKey(relay)).forEach(relay -> {
                Probe probe = new Probe(relay);
                probes.put(relay, probe);
                probe.run();
            });
        });
    }

    /**
     * Returns the relay of the session's table, or null if another process sends its rows.
     *
     * @throws IllegalTransactionStateException if the rows would never be sent
     */
    @Nullable
    Relay relayOf(Session session) {
        if (!relays.sends()) {
            return null;
        }
        Location location = Location.of(session);
        Relay relay = known.get(location);
        if (relay != null || foreign.contains(location)) {
            return relay;
        }
        relay = search(location, Location.server(session));
        if (relay != null) {
            known.put(location, relay);
            return relay;
        } else if (!relays.hasTargets() && probes.values().stream().anyMatch(Probe::isUndecided)) {
            // An application without any routing must not fail because its pool has no second connection.
            return null;
        } else if (RelayLease.isTaken(session)) {
            LOG.warn("The outbox in {} depends on the relay of another process or server. {}", location, ADVICE);
            foreign.add(location);
            return null;
        }
        throw new IllegalTransactionStateException(
                "the outbox cannot accept this call, because no relay reads its table in " + location + ". " + ADVICE
                        + ", and check that it can be reached. If other processes send the rows, set"
                        + " bosingak.outbox.relay=false");
    }

    /** Returns whether the session has the same server, table and user as a target's own connections. */
    boolean isPrimary(Session session) {
        Place place = Place.of(session);
        if (probes.values().stream().anyMatch(probe -> place.equals(probe.place))) {
            return true;
        }
        for (Probe probe : probes.values()) {
            // The target may have been unreachable, or its server may have been restarted.
            Place probed = probe.place;
            if (probe.isUndecided() || (probed != null && probed.location().equals(place.location()))) {
                probe.run();
            }
        }
        return false;
    }

    /** Asks all targets again before it gives up, because a failover or a migration can change their location. */
    private @Nullable Relay search(Location location, String server) {
        relays.refresh();
        Relay relay = match(location, server);
        if (relay != null) {
            return relay;
        }
        List<CompletableFuture<?>> open =
                probes.values().stream().map(Probe::run).collect(Collectors.toList());
        while (relay == null && !open.isEmpty()) {
            CompletableFuture.anyOf(open.toArray(CompletableFuture<?>[]::new)).join();
            open.removeIf(CompletableFuture::isDone);
            relay = match(location, server);
        }
        return relay;
    }

    private @Nullable Relay match(Location location, String server) {
        for (Probe probe : probes.values()) {
            Place place = probe.place;
            if (place != null
                    && place.location().schema().equals(location.schema())
                    && (place.location().equals(location) || place.server().equals(server))) {
                return probe.relay;
            }
        }
        return null;
    }

    private record Place(Location location, String server, String user) {
        static Place of(Session session) {
            String user = session.jdbc().queryForObject("SELECT CURRENT_USER", String.class);
            return new Place(Location.of(session), Location.server(session), String.valueOf(user));
        }
    }

    /** Finds the place of one relay's table on a thread of its own, which has no tenant and no transaction. */
    private final class Probe {
        final Relay relay;
        volatile @Nullable Place place;
        private volatile boolean hasNoRoute;
        private volatile @Nullable CompletableFuture<?> running;

        Probe(Relay relay) {
            this.relay = relay;
        }

        /** Returns whether the database has never responded, although the DataSource has a route to it. */
        boolean isUndecided() {
            return place == null && !hasNoRoute;
        }

        /** Starts a search unless one is running. The result completes at its end or its time limit. */
        synchronized CompletableFuture<?> run() {
            CompletableFuture<?> current = running;
            if (current != null) {
                return current;
            }
            CompletableFuture<Boolean> done =
                    new CompletableFuture<Boolean>().completeOnTimeout(false, PROBE_SECONDS_MAX, TimeUnit.SECONDS);
            Thread thread = threads.create("bosingak-outbox-probe", () -> {
                try {
                    place = relay.target().transaction(Place::of);
                } catch (RuntimeException e) {
                    // The relay has the same failure, and logs it.
                    hasNoRoute = !(e instanceof DataAccessException);
                } finally {
                    running = null;
                    done.complete(true);
                }
            });
            running = done;
            thread.start();
            return done;
        }
    }
}
