package io.bosingak;

import io.bosingak.error.AlreadyEndedException;
import io.bosingak.error.AlreadyFiredException;
import io.bosingak.error.BatchException;
import io.bosingak.error.BosingakException;
import io.bosingak.error.ConfigurationException;
import io.bosingak.error.NotFoundException;
import io.bosingak.error.PayloadException;
import io.bosingak.error.UnavailableException;
import io.bosingak.error.WaitTimeoutException;
import io.bosingak.internal.Access;
import io.bosingak.internal.Checks;
import io.bosingak.internal.Request;
import io.bosingak.internal.Transport;
import io.bosingak.json.Json;
import io.bosingak.json.Records;
import io.bosingak.model.ChildCounts;
import io.bosingak.model.Gift;
import io.bosingak.model.Order;
import io.bosingak.model.Receipt;
import io.bosingak.model.Scheduled;
import io.bosingak.model.Series;
import io.bosingak.model.Trigger;
import io.bosingak.model.Voucher;
import java.lang.reflect.Type;
import java.nio.file.Path;
import java.time.Clock;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.function.Consumer;
import java.util.function.LongSupplier;
import java.util.function.Supplier;
import java.util.stream.Stream;
import javax.net.ssl.SSLContext;
import org.jspecify.annotations.Nullable;

/**
 * A client for one namespace of a cluster. Create one, and share it between threads.
 *
 * <p>Calls block, and can throw a {@link BosingakException}. After a transient failure, a call is retried at other
 * nodes until the timeout, with an id that makes it idempotent. A client needs no closing.
 */
public final class Bosingak {
    private final Context context;
    private final Sender sender;
    private final Coalescer coalescer;

    private Bosingak(Context context) {
        this.context = context;
        sender = new Sender(context.transport());
        coalescer = new Coalescer(sender);
    }

    /** Starts the settings of a client. */
    public static Builder builder() {
        return new Builder();
    }

    /** Returns the namespace of all calls. */
    public String namespace() {
        return context.namespace();
    }

    /** Starts a call that schedules a trigger. The id has 1 to 128 printable ASCII characters without spaces. */
    public ScheduleBuilder<Scheduled> schedule(String topic, String id) {
        return new ScheduleBuilder<>(context, topic, id, null, draft -> send(topic, draft));
    }

    /** Starts a call that schedules a trigger with a random id, which has the tag of its links. */
    public ScheduleBuilder<Scheduled> schedule(String topic) {
        return new ScheduleBuilder<>(context, topic, null, draft -> send(topic, draft));
    }

    /** Starts a call that changes a trigger's due time. It throws the same exceptions as {@link #cancel(String)}. */
    public RescheduleBuilder<Scheduled> reschedule(String id) {
        return new RescheduleBuilder<>(
                namespace(), id, null, command -> send(command).scheduled());
    }

    /** Cancels a trigger, or throws {@link AlreadyFiredException} or {@link AlreadyEndedException} if it is too late. */
    public Receipt cancel(String id) {
        return cancellation(id).send();
    }

    /** Starts a cancellation that has options, or is part of a batch. */
    public CancelBuilder<Receipt> cancellation(String id) {
        return new CancelBuilder<>(
                namespace(), id, null, command -> send(command).receipt());
    }

    /** Stops a trigger even if it has fired. The receipt's {@code execution} shows whether the work may have run. */
    public Receipt abort(String id) {
        String path = "triggers/" + Checks.segment("id", id) + "/abort";
        return Records.read(
                Receipt.class, context.change("abort", "POST", path, Map.of()).get("receipt"));
    }

    /** Returns a trigger. Throws {@link NotFoundException} if there is none, or its retention is over. */
    public Trigger get(String id) {
        return context.get("get", "triggers/" + Checks.segment("id", id), Trigger.class);
    }

    /** Like {@link #get}, but adds the trigger's history, and the content that it has kept after its end. */
    public Trigger getWithHistory(String id) {
        return context.get("get", "triggers/" + Checks.segment("id", id) + "?withHistory=true", Trigger.class);
    }

    /**
     * Waits until a trigger has ended or become a dead letter, and returns it with its output. Check its {@code state}.
     * The wait outlasts changes of leader and outages.
     *
     * @throws WaitTimeoutException after the timeout, or up to three seconds later if the cluster does not respond
     */
    public Trigger await(String id, Duration timeout) {
        Checks.range("timeout", timeout, Duration.ZERO, Duration.ofDays(3653));
        return context.observe("await", null, () -> Waiting.untilEnded(context, id, timeout));
    }

    /**
     * Lets a parent fire as soon as all its children have ended. Closing it again succeeds.
     *
     * @return the counts of its children, or null if the parent has ended
     */
    public @Nullable ChildCounts closeChildren(String id) {
        String path = "triggers/" + Checks.segment("id", id) + "/close-children";
        Object counts = context.change("close_children", "POST", path, Map.of()).get("childCounts");
        return counts == null ? null : Records.read(ChildCounts.class, counts);
    }

    /** Starts a query for triggers. */
    public TriggerQuery list() {
        return new TriggerQuery(context);
    }

    /** Starts a call that is merged with others of the same id. The trigger is due {@code quiet} after the newest. */
    public DebounceBuilder debounce(String topic, String id, Duration quiet) {
        return new DebounceBuilder(context, topic, id, quiet);
    }

    /** Returns builders that check commands, and pass them to {@code sink} instead of sending them. */
    public Commands commands(Clock clock, Consumer<Command> sink) {
        return new Commands(context, clock, sink);
    }

    /** Sends a command to its namespace, and throws its error. Concurrent schedules share batch calls. */
    public Command.Result send(Command command) {
        String name = Json.text(command.kind());
        return context.observe(new CallInterceptor.Call(name, null, command.id()), () -> sendNow(command));
    }

    /**
     * Sends any number of commands in as few calls as possible, and returns their results in the same order.
     *
     * <p>Each command succeeds or fails by itself, and those of one id apply in order. So do all those of a tag if one
     * of them has a link. The timeout applies to each call. Once a command has failed with
     * {@link UnavailableException}, so do all that have not been sent.
     *
     * @throws BatchException with all results, if any command has failed
     */
    public List<Command.Result> sendAll(List<Command> commands) {
        return sendBatch(commands, sender::deadline);
    }

    /** Like {@link #sendAll(List)}, but does not retry beyond {@code limit}, which applies to all calls together. */
    public List<Command.Result> sendAll(List<Command> commands, Duration limit) {
        Checks.range("limit", limit, Duration.ZERO, Duration.ofDays(1));
        long end = System.nanoTime() + limit.toNanos();
        return sendBatch(commands, () -> end + Math.min(sender.deadline() - end, 0));
    }

    /** Starts a call that creates or changes a series. */
    public SeriesBuilder series(String topic, String id) {
        return new SeriesBuilder(context, topic, id);
    }

    /** Returns a series. */
    public Series getSeries(String id) {
        return context.get("series.get", "series/" + Checks.segment("id", id), Series.class);
    }

    /** Returns all series. Further pages are read as needed. */
    public Stream<Series> listSeries() {
        return context.list("series.list", "series", Map.of(), "series", Series.class);
    }

    /** Deletes a series, if there is one. Work that it has already scheduled still runs. */
    public void deleteSeries(String id) {
        context.call("series.delete", "DELETE", "series/" + Checks.segment("id", id), null, null);
    }

    /** Returns the calls about a sale, its line and its orders. */
    public SaleCalls sale(String id) {
        return new SaleCalls(context, id);
    }

    /** Returns a user's orders of all sales. Further pages are read as needed. */
    public Stream<Order> ordersOf(String userId) {
        return context.list("order.list", "orders", Json.object("userId", userId), "orders", Order.class);
    }

    /** Returns the calls about a voucher. */
    public VoucherCalls voucher(String code) {
        return new VoucherCalls(context, code);
    }

    /** Returns a user's usable vouchers. Further pages are read as needed. */
    public Stream<Voucher.Owned> vouchersOf(String userId) {
        return context.list("voucher.list", "vouchers", Json.object("userId", userId), "vouchers", Voucher.Owned.class);
    }

    /** Returns the calls about a user's wallet. */
    public WalletCalls wallet(String userId) {
        return new WalletCalls(context, userId);
    }

    /** Returns the calls about a gift. */
    public GiftCalls gift(String id) {
        return new GiftCalls(context, id);
    }

    /** Returns a sender's gifts. Further pages are read as needed. */
    public Stream<Gift> giftsOf(String senderId) {
        return context.list("gift.list", "gifts", Json.object("senderId", senderId), "gifts", Gift.class);
    }

    /**
     * Makes any call of the HTTP API. A POST or PATCH is not retried after an attempt that may have taken effect.
     *
     * @param path percent-encoded, and below the namespace ({@code topics/mail/pause}) unless it starts with a slash
     * @param body JSON text, a map, or null for no fields
     * @return the response as maps, lists, strings, numbers and booleans
     */
    public Map<String, Object> call(String method, String path, @Nullable Object body) {
        return call(method, path, body, null);
    }

    /** Like {@link #call(String, String, Object)}, with an {@code Idempotency-Key} that allows all retries. */
    public Map<String, Object> call(String method, String path, @Nullable Object body, @Nullable String requestId) {
        Checks.require(
                Set.of("GET", "POST", "PUT", "PATCH", "DELETE").contains(method),
                "method",
                "GET, POST, PUT, PATCH or DELETE",
                method);
        Checks.require(
                path.matches("(?:[\\w.~:/?@!$&'()*+,;=-]|%\\p{XDigit}{2})++"), "path", "percent-encoded text", path);
        Checks.require(
                body == null || body instanceof String || body instanceof Map,
                "body",
                "JSON text or a map",
                body == null ? null : body.getClass());
        String json = body instanceof String text
                ? text
                : body != null ? Json.write(body) : method.startsWith("P") ? "{}" : null;
        String key = requestId == null ? null : Checks.id("requestId", requestId);
        boolean idempotent = key != null || !(method.equals("POST") || method.equals("PATCH"));
        String absolute = path.startsWith("/") ? path : Request.path(namespace(), path);
        Request request = new Request(method, absolute, json, key, key, idempotent, Duration.ZERO);
        return context.observe("call", null, () -> transport().send(request).body());
    }

    /** Converts a payload with the client's codec, or throws {@link PayloadException}. */
    public <T> T decode(byte[] payload, Class<T> type) {
        @SuppressWarnings("unchecked") // Class.cast fails for primitive types.
        T value = (T) context.decode(payload, type);
        return value;
    }

    /** Converts a payload to a generic type with the client's codec, or throws {@link PayloadException}. */
    public Object decode(byte[] payload, Type type) {
        return context.decode(payload, type);
    }

    /**
     * Returns the connections, for the other packages of this project.
     *
     * @hidden
     */
    public Transport transport() {
        return context.transport();
    }

    /**
     * Returns the codec, for the other packages of this project.
     *
     * @hidden
     */
    public @Nullable PayloadCodec codec() {
        return context.codec();
    }

    /**
     * Converts a value as for a payload, for the other packages of this project.
     *
     * @hidden
     */
    public byte[] encode(Object value) {
        return context.encode(value);
    }

    /** Builds the command within the interceptors, so that it carries the span that one of them has started. */
    private Scheduled send(String topic, ScheduleBuilder.Draft draft) {
        CallInterceptor.Call call = new CallInterceptor.Call("schedule", topic, draft.id());
        return context.observe(call, () -> sendNow(draft.command().get())).scheduled();
    }

    /** Throws outside the interceptors, which would count an outbox's cancel of an absent trigger as a failed call. */
    private List<Command.Result> sendBatch(List<Command> commands, LongSupplier deadlines) {
        List<Command.Result> results = context.observe("batch", null, () -> sender.all(commands, deadlines));
        if (results.stream().anyMatch(result -> result.error() != null)) {
            throw new BatchException(results);
        }
        return results;
    }

    private Command.Result sendNow(Command command) {
        boolean coalesces = command.operation() == Command.Operation.SCHEDULE
                && command.namespace().equals(namespace());
        return (coalesces ? coalescer.send(command) : sender.single(new Sender.Item(command), sender.deadline()))
                .orThrow();
    }

    /**
     * The settings of a client. Without addresses and an access file, the variables BOSINGAK_ACCESS, BOSINGAK_ADDRESS
     * and BOSINGAK_API_KEY_FILE are used, or else 127.0.0.1:7300. Null leaves a setting unset.
     */
    public static final class Builder {
        private final List<CallInterceptor> interceptors = new ArrayList<>();
        private @Nullable String addresses;
        private @Nullable Path access;
        private @Nullable String apiKey;
        private @Nullable SSLContext tls;
        private @Nullable String namespace;
        private @Nullable PayloadCodec codec;
        private @Nullable Transport transport;
        private boolean ignoresTestNodes;
        private Duration timeout = Duration.ofSeconds(10);
        private Supplier<@Nullable String> traceparent = () -> null;

        private Builder() {}

        /** Sets the nodes, separated by commas, such as {@code node-1:7300,node-2:7300}. */
        public Builder addresses(@Nullable String addresses) {
            this.addresses = addresses;
            return this;
        }

        /** Sets the nodes. */
        public Builder addresses(List<String> addresses) {
            return addresses(String.join(",", addresses));
        }

        /** Sets an access file with addresses, an API key and certificates. Other settings override it. */
        public Builder access(@Nullable Path file) {
            access = file;
            return this;
        }

        /** Sets the API key, {@code ID.SECRET}. */
        public Builder apiKey(@Nullable String apiKey) {
            this.apiKey = apiKey;
            return this;
        }

        /** Sets a context for certificates that are neither in an access file nor trusted by the JVM. */
        public Builder tls(@Nullable SSLContext context) {
            tls = context;
            return this;
        }

        /** Sets the namespace. The default is BOSINGAK_NAMESPACE, or else {@code default}. */
        public Builder namespace(@Nullable String namespace) {
            this.namespace = namespace;
            return this;
        }

        /** Sets the time limit of a call including its retries: 1 ms to 1 day, and 10 seconds by default. */
        public Builder timeout(Duration timeout) {
            this.timeout = Checks.range("timeout", timeout, Duration.ofMillis(1), Duration.ofDays(1));
            return this;
        }

        /** Sets the codec for payloads other than bytes and strings. */
        public Builder codec(@Nullable PayloadCodec codec) {
            this.codec = codec;
            return this;
        }

        /** Adds a hook around calls. The first one is the outermost. */
        public Builder interceptor(CallInterceptor interceptor) {
            interceptors.add(interceptor);
            return this;
        }

        /** Sets the source of the thread's W3C trace context for handlers. Null and invalid values are left out. */
        public Builder traceparent(Supplier<@Nullable String> current) {
            traceparent = current;
            return this;
        }

        /**
         * Replaces the connections, for the other packages of this project.
         *
         * @hidden
         */
        public Builder transport(Transport transport) {
            this.transport = transport;
            return this;
        }

        /**
         * Keeps the client away from the nodes of tests even if it has no address, for the Spring starter.
         *
         * @hidden
         */
        public Builder ignoreTestNodes() {
            ignoresTestNodes = true;
            return this;
        }

        /** Returns the client, without contacting the cluster. Throws {@link ConfigurationException} for bad access. */
        public Bosingak build() {
            String name = namespace != null ? namespace : Access.variable(System.getenv(), "BOSINGAK_NAMESPACE");
            name = Checks.namespace(name == null ? "default" : name);
            Transport used = transport != null ? transport : newTransport();
            return new Bosingak(new Context(used, name, codec, List.copyOf(interceptors), traceparent));
        }

        private Transport newTransport() {
            Transport created = new Transport(new Access(addresses, access, apiKey, tls, System.getenv()), timeout);
            if (addresses == null && access == null && !ignoresTestNodes) {
                created.followTestNodes();
            }
            return created;
        }
    }
}
