package io.bosingak.test;

import static java.nio.charset.StandardCharsets.UTF_8;

import io.bosingak.Bosingak;
import io.bosingak.internal.TestNodes;
import java.io.BufferedReader;
import java.io.IOException;
import java.nio.file.Path;
import java.time.Duration;
import java.time.ZoneId;
import java.time.ZoneOffset;
import java.util.ArrayDeque;
import java.util.Deque;
import java.util.List;
import java.util.Objects;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.TimeUnit;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import java.util.stream.Stream;
import org.jspecify.annotations.Nullable;

/**
 * A running {@code bosingakd dev} on free ports. It ends when it is closed, or with the JVM.
 *
 * <p>While it runs, clients without addresses and an access file call it, and ignore the cluster that the environment
 * names. Of several clusters, they call that of the running {@link BosingakTest}, or one that was started since.
 *
 * <p>The program is the one that the variable BOSINGAKD names, or else {@code bosingakd} on the PATH. If only
 * BOSINGAKD_IMAGE is set, Docker runs that image instead, with host networking.
 */
public final class DevCluster implements AutoCloseable {
    private static final Pattern NODE = Pattern.compile("serves: client (\\S+)");
    private static final Pattern ACCESS = Pattern.compile("export BOSINGAK_ACCESS=(.+)");
    private static final int LOG_LINES_MAX = 200;

    private final Launcher launcher;
    private final Process process;
    private final Thread shutdownHook = new Thread(this::endAtExit, "bosingak-dev-shutdown");
    private final List<String> addresses = new CopyOnWriteArrayList<>();
    private final Deque<String> log = new ArrayDeque<>();
    private final Bosingak client;
    private final TestTime time;
    private volatile @Nullable Path access;
    private volatile Runnable beforeExit = () -> {};
    private @Nullable StartTime start;

    private DevCluster(List<String> options) {
        launcher = new Launcher(System.getenv(), options);
        process = launcher.start();
        Runtime.getRuntime().addShutdownHook(shutdownHook);
        CompletableFuture<Boolean> ready = new CompletableFuture<>();
        Thread reader = new Thread(() -> readOutput(ready), "bosingak-dev-output");
        reader.setDaemon(true);
        reader.start();
        if (!ready.completeOnTimeout(false, 2, TimeUnit.MINUTES).join()) {
            stopProcess();
            throw new IllegalStateException(launcher + " did not become ready:\n" + log());
        }
        client = builder().build();
        time = new TestTime(client);
        TestNodes.makeCurrent(client.transport());
    }

    /** Starts one node with a virtual clock and any further options, and waits until it is ready. */
    public static DevCluster startVirtual(String... options) {
        return new DevCluster(Stream.concat(Stream.of("--nodes", "1", "--clock", "virtual"), Stream.of(options))
                .toList());
    }

    /** Starts a cluster with the options of {@code bosingakd dev}, and waits until it is ready. */
    public static DevCluster start(String... options) {
        return new DevCluster(List.of(options));
    }

    /**
     * Starts the node for a value of {@link BosingakTest#start()}. Call {@link #setZone} before its first use.
     *
     * @hidden
     */
    public static DevCluster startForTest(String start) {
        StartTime parsed = StartTime.parse(start);
        // The application's zone is not known yet, and the clock moves only forward. No zone is ahead of this offset.
        DevCluster cluster = parsed == null
                ? startVirtual()
                : startVirtual("--clock-start", parsed.instant(ZoneOffset.MAX).toString());
        cluster.start = parsed;
        return cluster;
    }

    /**
     * Gives the clock the zone of the application's clocks if they agree, and moves it to a start in that zone.
     *
     * @hidden
     */
    public void setZone(Set<ZoneId> zones) {
        ZoneId given = start == null ? null : start.zone();
        ZoneId zone = zones.size() == 1 ? zones.iterator().next() : Objects.requireNonNullElse(given, ZoneOffset.UTC);
        time.setZone(zone);
        if (start != null && given == null) {
            if (zones.size() > 1) {
                throw StartTime.invalid("a zone after " + start.time() + ", because the Clock beans have " + zones);
            }
            time.moveTo(start.instant(zone));
        }
    }

    /** Returns the client addresses of the nodes, as {@code HOST:PORT}. */
    public List<String> addresses() {
        return List.copyOf(addresses);
    }

    /** Returns the operator's access file, if the cluster was started with {@code --secure}. */
    public @Nullable Path access() {
        return access;
    }

    /**
     * Returns the settings of a client for the namespace {@code default}, to add a codec, for example. Its timeout is
     * one minute, for slow build machines.
     */
    public Bosingak.Builder builder() {
        return Bosingak.builder()
                .addresses(addresses)
                .access(access)
                .namespace("default")
                .timeout(Duration.ofMinutes(1));
    }

    /** Returns a client with the settings of {@link #builder()}. */
    public Bosingak client() {
        return client;
    }

    /** Returns the cluster's clock. Only a virtual one can be advanced. */
    public TestTime time() {
        return time;
    }

    /** Returns the last 200 lines of the program's output. */
    public String log() {
        synchronized (log) {
            return String.join("\n", log);
        }
    }

    /** Stops the cluster, which deletes its data unless it was started with {@code --data}. */
    @Override
    public void close() {
        TestNodes.remove(client.transport());
        stopProcess();
    }

    private void stopProcess() {
        launcher.stop(process);
        try {
            Runtime.getRuntime().removeShutdownHook(shutdownHook);
        } catch (IllegalStateException expected) {
            // The JVM is already shutting down.
        }
    }

    /**
     * Sets an action that stops the node's clients when the JVM exits. Shutdown hooks have no order, and a worker that
     * outlives its node retries its last call until the timeout.
     *
     * @hidden
     */
    public void beforeExit(Runnable action) {
        beforeExit = action;
    }

    private void endAtExit() {
        try {
            beforeExit.run();
        } finally {
            launcher.stop(process);
        }
    }

    private void readOutput(CompletableFuture<Boolean> ready) {
        try (BufferedReader output = process.inputReader(UTF_8)) {
            for (String line = output.readLine(); line != null; line = output.readLine()) {
                synchronized (log) {
                    log.add(line);
                    if (log.size() > LOG_LINES_MAX) {
                        log.remove();
                    }
                }
                Matcher node = NODE.matcher(line);
                Matcher file = ACCESS.matcher(line);
                if (node.find()) {
                    addresses.add(node.group(1));
                } else if (file.matches()) {
                    access = Path.of(file.group(1));
                } else if (line.startsWith("ready")) {
                    ready.complete(true);
                }
            }
        } catch (IOException expected) {
            // Killing the program closes the pipe.
        } finally {
            ready.complete(false);
        }
    }
}
