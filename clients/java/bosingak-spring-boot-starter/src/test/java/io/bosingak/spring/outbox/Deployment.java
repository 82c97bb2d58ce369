package io.bosingak.spring.outbox;

import static org.assertj.core.api.Assertions.assertThat;

import io.bosingak.Bosingak;
import io.bosingak.json.Json;
import io.bosingak.model.Trigger;
import io.bosingak.test.DevCluster;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import org.awaitility.Awaitility;
import org.awaitility.core.ConditionFactory;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.SingleConnectionDataSource;

/** One test's own database and namespace on the shared servers, and the instances that it has started. */
final class Deployment implements AutoCloseable {
    /** A due time in the past, which fires at once. */
    static final Instant NOW = Instant.ofEpochSecond(Instant.now().getEpochSecond() - 86_400);
    /** A due time that no test reaches. */
    static final Instant LATER = Instant.ofEpochSecond(Instant.now().getEpochSecond() + 30 * 86_400);

    private static final AtomicInteger NAMESPACES = new AtomicInteger();
    private static DevCluster shared;

    final Bosingak client;
    final JdbcTemplate jdbc;
    final String url;

    private final SingleConnectionDataSource connection;
    private final Map<String, String> properties = new LinkedHashMap<>();
    private final List<Instance> instances = new ArrayList<>();
    private final List<Process> processes = new ArrayList<>();
    private final Path log;

    Deployment(DatabaseServer server) throws Exception {
        url = server.createDatabase();
        connection = new SingleConnectionDataSource(url, true);
        jdbc = new JdbcTemplate(connection);
        client = cluster()
                .builder()
                .namespace("test-" + NAMESPACES.incrementAndGet())
                .build();
        log = Files.createTempFile("bosingak-instance-", ".log");
        set("spring.datasource.url", url);
        set("spring.datasource.hikari.minimum-idle", "1");
        set("logging.level.root", "warn");
        set("bosingak.addresses", address());
        set("bosingak.namespace", client.namespace());
        set("bosingak.timeout", "1m");
        set("bosingak.worker.poll-wait", "100ms");
        set("bosingak.jdbc.initialize-schema", "true");
    }

    static ConditionFactory await() {
        return Awaitility.await().atMost(Duration.ofMinutes(3)).pollInterval(Duration.ofMillis(50));
    }

    static String address() {
        return cluster().addresses().get(0);
    }

    private static synchronized DevCluster cluster() {
        if (shared == null) {
            shared = DevCluster.start("--nodes", "1");
        }
        return shared;
    }

    /** Sets a property for the instances that start from now on. */
    Deployment set(String name, String value) {
        properties.put(name, value);
        return this;
    }

    /** Starts an instance in this JVM. */
    Instance start(Class<?>... beans) {
        Instance instance = Instance.start(arguments(), beans);
        instances.add(instance);
        return instance;
    }

    /** Starts an instance in its own JVM, with a heap of 64 MiB. */
    Process fork(Class<?> beans) throws IOException {
        String java = Path.of(System.getProperty("java.home"), "bin", "java").toString();
        List<String> command = new ArrayList<>(List.of(java, "-Xmx64m", "-XX:+ExitOnOutOfMemoryError"));
        command.addAll(List.of("-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"));
        command.addAll(List.of("-cp", System.getProperty("java.class.path"), Forked.class.getName(), beans.getName()));
        command.addAll(arguments());
        Process process = new ProcessBuilder(command)
                .redirectErrorStream(true)
                .redirectOutput(log.toFile())
                .start();
        processes.add(process);
        return process;
    }

    /** Waits until a forked instance has called {@link Forked#kill}. */
    void awaitKilled(Process process) throws Exception {
        assertThat(process.waitFor(3, TimeUnit.MINUTES)).as(output()).isTrue();
        assertThat(process.exitValue()).as(output()).isEqualTo(128 + 9);
    }

    String output() throws IOException {
        return Files.readString(log);
    }

    long rows() {
        return number("SELECT COUNT(*) FROM bosingak_outbox");
    }

    long number(String sql) {
        return jdbc.queryForObject(sql, Long.class);
    }

    Trigger.State state(String id) {
        return client.get(id).state();
    }

    long scheduled(String topic) {
        Map<String, Object> counts =
                Json.asObject(client.call("GET", "topics/" + topic, null).get("counts"));
        return Long.parseLong(counts.getOrDefault("scheduled", 0).toString());
    }

    @Override
    public void close() throws IOException {
        processes.forEach(process -> process.destroyForcibly().onExit().join());
        instances.forEach(instance -> instance.context.close());
        connection.destroy();
        Files.delete(log);
    }

    private List<String> arguments() {
        return properties.entrySet().stream()
                .map(property -> "--" + property.getKey() + "=" + property.getValue())
                .toList();
    }

    /** The main class of a forked instance. It ends when the test's JVM does. */
    static final class Forked {
        public static void main(String[] arguments) throws Exception {
            Instance.start(List.of(arguments).subList(1, arguments.length), Class.forName(arguments[0]));
            System.in.readAllBytes();
            Runtime.getRuntime().halt(1);
        }

        /** Sends SIGKILL to this process, and does not return. */
        static void kill() {
            try {
                new ProcessBuilder(
                                "sh", "-c", "kill -9 " + ProcessHandle.current().pid())
                        .start()
                        .waitFor();
            } catch (IOException | InterruptedException e) {
                e.printStackTrace();
            }
            Runtime.getRuntime().halt(1);
        }
    }
}
