package io.bosingak;

import static java.nio.charset.StandardCharsets.UTF_8;

import io.bosingak.error.ConfigurationException;
import io.bosingak.error.PayloadException;
import io.bosingak.internal.Checks;
import io.bosingak.internal.Request;
import io.bosingak.internal.Transport;
import io.bosingak.json.Json;
import io.bosingak.json.Records;
import io.bosingak.model.GiftEvent;
import io.bosingak.model.OrderEvent;
import java.lang.reflect.Type;
import java.util.Collection;
import java.util.Collections;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.UUID;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.Consumer;
import java.util.function.Supplier;
import java.util.stream.Stream;
import org.jspecify.annotations.Nullable;

/** The settings and connections that all builders of one client use. */
record Context(
        Transport transport,
        String namespace,
        @Nullable PayloadCodec codec,
        List<CallInterceptor> interceptors,
        Supplier<@Nullable String> traceparent) {
    static final int PAGE_SIZE = 100;

    /** Returns a version 4 UUID. It contains no timestamp, so this machine's clock does not matter. */
    static String orRandom(@Nullable String requestId) {
        return requestId == null ? UUID.randomUUID().toString() : Checks.id("requestId", requestId);
    }

    /** Returns the thread's trace context. An invalid one is left out, because it must not fail the caller's work. */
    @Nullable
    String currentTrace() {
        return Traceparent.ifValid(traceparent.get());
    }

    <T> T observe(String operation, @Nullable String topic, Supplier<T> work) {
        return observe(new CallInterceptor.Call(operation, topic), work);
    }

    <T> T observe(CallInterceptor.Call call, Supplier<T> work) {
        AtomicReference<T> result = new AtomicReference<>();
        Runnable chain = () -> result.set(work.get());
        for (int i = interceptors.size() - 1; i >= 0; i--) {
            CallInterceptor interceptor = interceptors.get(i);
            Runnable inner = chain;
            chain = () -> interceptor.intercept(call, inner);
        }
        chain.run();
        return Objects.requireNonNull(result.get(), "a CallInterceptor did not proceed, or hid the call's exception");
    }

    /** Makes an idempotent call below the namespace. */
    Map<String, Object> call(
            String operation, String method, String path, @Nullable Map<String, Object> body, @Nullable String id) {
        Request request = Request.of(method, Request.path(namespace, path), body == null ? null : Json.write(body), id);
        String topic = body == null ? null : (String) body.get("topic");
        return observe(operation, topic, () -> transport.send(request).body());
    }

    /** Makes a call that is idempotent because its body gets a request id. */
    Map<String, Object> change(String operation, String method, String path, Map<String, Object> body) {
        String requestId = orRandom((String) body.get("requestId"));
        Map<String, Object> identified = new LinkedHashMap<>(body);
        identified.put("requestId", requestId);
        return call(operation, method, path, identified, requestId);
    }

    <T> T get(String operation, String path, Class<T> type) {
        return Records.read(type, call(operation, "GET", path, null, null));
    }

    /** Returns the field {@code items} of all pages, which are read as needed. An empty page may have a next one. */
    <T> Stream<T> list(String operation, String path, Map<String, Object> filter, String items, Class<T> type) {
        return list(operation, path, filter, PAGE_SIZE, items, type, page -> {});
    }

    /** Calls {@code afterPage} when the stream has passed on all items of a page. */
    <T> Stream<T> list(
            String operation,
            String path,
            Map<String, Object> filter,
            int pageSize,
            String items,
            Class<T> type,
            Consumer<Map<String, Object>> afterPage) {
        StringBuilder query = new StringBuilder(path).append("?pageSize=").append(pageSize);
        filter.forEach((name, values) -> {
            for (Object value : values instanceof Collection<?> many ? many : Collections.singleton(values)) {
                query.append('&')
                        .append(name)
                        .append('=')
                        .append(Checks.segment(name, value == null ? null : Json.text(value)));
            }
        });
        return Stream.iterate(call(operation, "GET", query.toString(), null, null), Objects::nonNull, page -> {
                    afterPage.accept(page);
                    String token = (String) page.getOrDefault("nextPageToken", "");
                    return token.isEmpty()
                            ? null
                            : call(
                                    operation,
                                    "GET",
                                    query + "&pageToken=" + Checks.segment("pageToken", token),
                                    null,
                                    null);
                })
                .flatMap(page -> Json.asObjects(page.get(items)).stream())
                .map(item -> Records.read(type, item));
    }

    byte[] encode(Object value) {
        if (value instanceof byte[] bytes) {
            return bytes.clone();
        } else if (value instanceof String text) {
            return text.getBytes(UTF_8);
        }
        Checks.require(value != null, "payload", "a value", null);
        PayloadCodec given = codecFor(value.getClass());
        try {
            return given.encode(value);
        } catch (Exception e) {
            throw new PayloadException(
                    "a " + value.getClass().getName() + " cannot be written as a payload: " + e.getMessage(), e);
        }
    }

    Object decode(byte[] payload, Type type) {
        if (type == byte[].class) {
            return payload.clone();
        } else if (type == String.class) {
            return new String(payload, UTF_8);
        }
        PayloadCodec given = type == OrderEvent.class || type == GiftEvent.class ? null : codecFor(type);
        try {
            return Objects.requireNonNull(
                    given == null ? event(payload, (Class<?>) type) : given.decode(payload, type), "it is null");
        } catch (Exception e) {
            throw new PayloadException(
                    "the payload cannot be read as " + type.getTypeName() + ": " + e.getMessage(), e);
        }
    }

    private static Object event(byte[] payload, Class<?> type) {
        Map<String, Object> json = Json.parse(payload);
        String required = type == OrderEvent.class ? "saleId" : "productId";
        Objects.requireNonNull(json.get(required), "it has no " + required);
        return Records.read(type, json);
    }

    private PayloadCodec codecFor(Type type) {
        if (codec == null) {
            throw new ConfigurationException("codec: a payload of " + type.getTypeName()
                    + " needs a PayloadCodec; set one with Bosingak.builder().codec(…)");
        }
        return codec;
    }
}
