package io.bosingak.internal;

import static java.nio.charset.StandardCharsets.UTF_8;

import io.bosingak.error.BosingakException;
import io.bosingak.error.ConfigurationException;
import io.bosingak.error.Problem;
import io.bosingak.error.UnavailableException;
import io.bosingak.json.Json;
import io.bosingak.json.Records;
import java.io.IOException;
import java.net.ConnectException;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpConnectTimeoutException;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.net.http.HttpTimeoutException;
import java.security.cert.CertificateException;
import java.time.Duration;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Consumer;
import java.util.function.Function;
import javax.net.ssl.SSLHandshakeException;
import org.jspecify.annotations.Nullable;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/** Sends requests to one node until it fails, and then retries them unchanged at the next. */
public final class Transport {
    /** The limit of a request's body. */
    public static final int BODY_BYTES_MAX = 1 << 20;

    private static final Logger LOG = LoggerFactory.getLogger(Transport.class);

    /** A successful response, with the node that sent it and the value of its header {@code bosingak-time}. */
    public record Response(int node, Map<String, Object> body, String time) {}

    private final Access access;
    private final Duration timeout;
    private volatile @Nullable HttpClient http;
    private final @Nullable Function<Request, Map<String, Object>> responder;
    private final AtomicInteger current;
    private volatile Consumer<Request> beforeSend = request -> {};
    private volatile boolean followsTestNodes;

    public Transport(Access access, Duration timeout) {
        this.access = access;
        this.timeout = timeout;
        http = newHttpClient();
        current = new AtomicInteger(ThreadLocalRandom.current().nextInt(access.addresses.size()));
        responder = null;
    }

    /** Creates a transport for unit tests. It has no connections, and passes each request to {@code responder}. */
    public Transport(Function<Request, Map<String, Object>> responder) {
        this.responder = responder;
        access = new Access("recorder:0", null, null, null, Map.of());
        timeout = Duration.ofSeconds(10);
        http = null;
        current = new AtomicInteger();
    }

    private HttpClient newHttpClient() {
        // The JDK's HTTP/2 fails requests on GOAWAY and at the stream limit.
        HttpClient.Builder builder =
                HttpClient.newBuilder().version(HttpClient.Version.HTTP_1_1).connectTimeout(Duration.ofSeconds(2));
        return (access.tls == null ? builder : builder.sslContext(access.tls)).build();
    }

    /** A firewall may have dropped the idle connections too, and each would cost another timeout. */
    private synchronized void discardConnections(HttpClient timedOut) {
        if (timedOut.equals(http)) {
            http = newHttpClient();
        }
    }

    /** Replaces the action that precedes each request, on the caller's thread. */
    public void beforeSend(Consumer<Request> action) {
        beforeSend = action;
    }

    /** Sends the requests to the current one of the {@link TestNodes}, while there is one. */
    public void followTestNodes() {
        followsTestNodes = true;
    }

    private @Nullable Transport testNode() {
        return followsTestNodes ? TestNodes.current() : null;
    }

    public Duration timeout() {
        return timeout;
    }

    public String address(int node) {
        Transport testNode = testNode();
        List<String> addresses = testNode == null ? access.addresses : testNode.access.addresses;
        // The number may come from a test's cluster that has stopped since.
        return addresses.get(node % addresses.size());
    }

    /** Sends further requests to the next node. If several threads leave the same node, it advances only once. */
    public void leave(int node) {
        current.compareAndSet(node, (node + 1) % access.addresses.size());
    }

    public Response send(Request request) {
        return send(request, timeout, false);
    }

    /** Sends a request, and parses some fields of its response with their own readers. */
    public Response send(Request request, Duration limit, Map<String, Json.Reader> readers) {
        return send(request, limit, false, readers);
    }

    /** Sends a request for at most {@code limit}. {@code unknown} means that an earlier attempt may have applied it. */
    public Response send(Request request, Duration limit, boolean unknown) {
        return send(request, limit, unknown, Map.of());
    }

    /** Returns whether this is a transport for unit tests. */
    public boolean hasResponder() {
        return responder != null;
    }

    private Response send(Request request, Duration limit, boolean unknown, Map<String, Json.Reader> readers) {
        byte[] body = request.body() == null ? new byte[0] : request.body().getBytes(UTF_8);
        // The node would close the connection during the upload, which looks like a node failure.
        Checks.require(body.length <= BODY_BYTES_MAX, "body", "at most 1 MiB", body.length);
        beforeSend.accept(request);
        if (responder != null) {
            return new Response(0, responder.apply(request), "");
        }
        Transport testNode = testNode();
        if (testNode != null) {
            return testNode.send(request, limit, unknown, readers);
        }
        int nodes = access.addresses.size();
        long deadline = System.nanoTime() + limit.toNanos();
        Set<Integer> unfit = new HashSet<>();
        boolean interruptedBefore = Thread.currentThread().isInterrupted();
        try {
            if (interruptedBefore) {
                throw new InterruptedException();
            }
            BosingakException answer = null;
            int node = current.get();
            for (int tries = 1, pauses = 0; ; tries++) {
                // Limit each attempt, so that a node that hangs leaves time to try the others.
                long patienceMs =
                        Math.max(Math.min(limit.toMillis() / Math.min(nodes + 1, 3), millisUntil(deadline)), 50);
                BosingakException failure;
                try {
                    Response response = attempt(node, request, body, patienceMs, readers);
                    if (tries > 1) {
                        current.set(node);
                    }
                    return response;
                } catch (BosingakException e) {
                    failure = e;
                }
                if (failure instanceof UnavailableException unavailable) {
                    unknown |= unavailable.outcomeUnknown();
                } else if (!mayAffectOneNode(failure) || (unfit.add(node) && unfit.size() == nodes)) {
                    throw failure;
                }
                boolean hasAnswered = failure instanceof UnavailableException
                        && !failure.reason().isEmpty();
                // A node that responds may lack only one partition. Other calls stay until another node does better.
                if (!hasAnswered || !request.idempotent()) {
                    leave(node);
                }
                node = (node + 1) % nodes;
                long pauseMs = hasAnswered || tries >= nodes ? pauseMs(failure, pauses++) : 0;
                answer = hasAnswered ? failure : answer;
                if (pauseMs >= millisUntil(deadline) || (unknown && !request.idempotent())) {
                    // A node that is down must not hide what another one has reported.
                    boolean mayHaveArrived = failure instanceof UnavailableException e && e.outcomeUnknown();
                    BosingakException last = answer == null || mayHaveArrived ? failure : answer;
                    throw new UnavailableException(last.problem(), unknown, request.id(), last.getCause());
                }
                LOG.debug("{} {} is tried again: {}", request.method(), request.path(), failure.getMessage());
                Thread.sleep(pauseMs);
            }
        } catch (InterruptedException e) {
            throw interrupted(unknown || !interruptedBefore, request.id(), e);
        }
    }

    /** Returns the pause before a retry. An election takes less than a second, and a retry should follow soon. */
    public static long pauseMs(BosingakException failure, int earlierPauses) {
        long backoff = Math.min(50L << Math.min(earlierPauses, 4), 500);
        Duration asked = failure.retryAfter();
        return Math.max(
                asked == null ? 0 : asked.toMillis(),
                ThreadLocalRandom.current().nextLong(backoff / 2, backoff));
    }

    public static long millisUntil(long deadlineNanos) {
        return TimeUnit.NANOSECONDS.toMillis(deadlineNanos - System.nanoTime());
    }

    /** Restores the thread's interrupt flag, and returns the exception for the interrupted call. */
    public static UnavailableException interrupted(boolean unknown, @Nullable String id, InterruptedException cause) {
        Thread.currentThread().interrupt();
        return new UnavailableException(Problem.of(0, "", "the call was interrupted"), unknown, id, cause);
    }

    /** A single node can have a wrong certificate or address, or an older release. */
    private static boolean mayAffectOneNode(BosingakException failure) {
        return failure instanceof ConfigurationException || failure.reason().equals("NO_SUCH_CALL");
    }

    private Response attempt(int node, Request request, byte[] body, long patienceMs, Map<String, Json.Reader> readers)
            throws InterruptedException {
        String address = access.addresses.get(node);
        Duration wait = request.hold().plusMillis(patienceMs);
        HttpRequest.Builder builder = HttpRequest.newBuilder(URI.create(address + request.path()))
                .method(request.method(), HttpRequest.BodyPublishers.ofByteArray(body))
                .timeout(wait)
                .header("Content-Type", "application/json")
                .header("User-Agent", "bosingak-java")
                .header("Request-Timeout", patienceMs * 9 / 10 + "ms");
        if (access.apiKey != null) {
            builder.header("Authorization", "Bearer " + access.apiKey);
        }
        if (request.key() != null) {
            builder.header("Idempotency-Key", request.key());
        }
        long deadline = System.nanoTime() + wait.toNanos();
        HttpClient client = http;
        try {
            return read(node, client.send(builder.build(), info -> new TimedBody(deadline)), readers);
        } catch (IOException e) {
            if (e instanceof HttpTimeoutException && !(e instanceof HttpConnectTimeoutException)) {
                discardConnections(client);
            }
            throw notAnswered(address, e);
        }
    }

    private Response read(int node, HttpResponse<byte[]> response, Map<String, Json.Reader> readers)
            throws IOException {
        String type = response.headers().firstValue("Content-Type").orElse("");
        int status = response.statusCode();
        try {
            if (status < 300 && type.startsWith("application/json")) {
                return new Response(
                        node,
                        Json.parse(response.body(), readers),
                        response.headers().firstValue("bosingak-time").orElse(""));
            } else if (type.startsWith("application/problem+json")) {
                throw Records.read(Problem.class, Json.parse(response.body())).toException();
            }
        } catch (IllegalArgumentException e) {
            throw new IOException("the response is malformed", e);
        }
        String detail =
                address(node) + " answered HTTP " + status + " and not as a node does; check its port, and https://";
        throw status == 408 || status == 429 || status >= 500
                ? Problem.of(status, "", detail).toException()
                : new ConfigurationException(Problem.of(status, "", detail));
    }

    private static BosingakException notAnswered(String address, IOException error) {
        for (Throwable cause = error; cause != null; cause = cause.getCause()) {
            if (cause instanceof CertificateException) {
                return new ConfigurationException(
                        "the certificate of " + address + " is not trusted; use an access file with this cluster's CA: "
                                + cause.getMessage(),
                        error);
            }
        }
        boolean unsent = error instanceof ConnectException
                || error instanceof HttpConnectTimeoutException
                || error instanceof SSLHandshakeException;
        return new UnavailableException(Problem.of(0, "", address + " did not answer: " + error), !unsent, null, error);
    }
}
