package io.bosingak.worker;

import io.bosingak.json.Json;
import io.bosingak.json.Records;
import io.bosingak.model.ChildCounts;
import io.bosingak.model.FencingToken;
import io.bosingak.model.Trigger;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.Collections;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import tools.jackson.core.JsonGenerator;
import tools.jackson.core.JsonParser;
import tools.jackson.core.JsonToken;

/**
 * The JSON of deliveries, leases and outcomes. It is read and written directly, because maps and reflection would take
 * most of the time of a fast job. Missing and unknown fields are treated as in {@link Records}.
 */
final class Wire {
    /** A delivery, and whether it must be claimed before it starts. */
    record Polled(Delivery.Fields job, boolean isOffer) {}

    private static final int MESSAGE_CHARS_MAX = 200;

    private Wire() {}

    /** Reads the list at the parser's current token. */
    static List<Polled> readDeliveries(JsonParser in) {
        List<Polled> jobs = new ArrayList<>();
        if (in.isExpectedStartArrayToken()) {
            while (in.nextToken() == JsonToken.START_OBJECT) {
                jobs.add(readDelivery(in));
            }
        }
        if (!in.hasToken(JsonToken.END_ARRAY) && !in.hasToken(JsonToken.VALUE_NULL)) {
            throw new IllegalArgumentException("expected a list of deliveries, got " + in.currentToken());
        }
        return jobs;
    }

    private static Polled readDelivery(JsonParser in) {
        String namespace = "";
        String id = "";
        String topic = "";
        long generation = 0;
        int attempt = 0;
        int partition = 0;
        FencingToken token = null;
        Instant due = null;
        Instant requestedDue = null;
        Instant fired = null;
        Instant created = null;
        byte[] payload = {};
        Map<String, String> labels = Map.of();
        String shardKey = "";
        String traceparent = "";
        String idempotencyKey = "";
        boolean runAlone = false;
        Duration lease = null;
        Duration maxRunTime = null;
        ChildCounts childCounts = null;
        List<Trigger.Dependency> dependencies = List.of();
        boolean first = false;
        boolean isOffer = false;
        for (String name = in.nextName(); name != null; name = in.nextName()) {
            JsonToken value = in.nextToken();
            if (value == JsonToken.VALUE_NULL) {
                continue;
            }
            switch (name) {
                case "namespace" -> namespace = in.getString();
                case "id" -> id = in.getString();
                case "topic" -> topic = in.getString();
                case "generation" -> generation = Long.parseUnsignedLong(in.getString());
                case "attempt" -> attempt = in.getIntValue();
                case "partition" -> partition = in.getIntValue();
                case "token" -> token = readToken(in);
                case "due" -> due = Records.instant(in.getString());
                case "requestedDue" -> requestedDue = Records.instant(in.getString());
                case "fired" -> fired = Records.instant(in.getString());
                case "created" -> created = Records.instant(in.getString());
                case "payload" -> payload = in.getBinaryValue();
                case "labels" -> labels = readLabels(in);
                case "shardKey" -> shardKey = in.getString();
                case "traceparent" -> traceparent = in.getString();
                case "idempotencyKey" -> idempotencyKey = in.getString();
                case "runAlone" -> runAlone = value == JsonToken.VALUE_TRUE;
                case "lease" -> lease = Records.duration(in.getString());
                case "maxRunTime" -> maxRunTime = Records.duration(in.getString());
                case "childCounts" -> childCounts = Records.read(ChildCounts.class, Json.read(in));
                case "dependencies" -> dependencies = readDependencies(in);
                case "offer" -> isOffer = value == JsonToken.VALUE_TRUE;
                case "first" -> first = value == JsonToken.VALUE_TRUE;
                default -> in.skipChildren();
            }
        }
        Delivery.Fields job = new Delivery.Fields(
                namespace,
                id,
                topic,
                generation,
                attempt,
                partition,
                token,
                due,
                fired,
                created,
                payload,
                labels,
                shardKey,
                traceparent,
                idempotencyKey,
                runAlone,
                lease,
                maxRunTime,
                childCounts,
                dependencies,
                first,
                requestedDue);
        return new Polled(job, isOffer);
    }

    private static List<Trigger.Dependency> readDependencies(JsonParser in) {
        return Json.asObjects(Json.read(in)).stream()
                .map(dependency -> Records.read(Trigger.Dependency.class, dependency))
                .toList();
    }

    private static FencingToken readToken(JsonParser in) {
        long epoch = 0;
        long term = 0;
        long counter = 0;
        for (String name = in.nextName(); name != null; name = in.nextName()) {
            in.nextToken();
            switch (name) {
                case "epoch" -> epoch = Long.parseUnsignedLong(in.getString());
                case "term" -> term = Long.parseUnsignedLong(in.getString());
                case "counter" -> counter = Long.parseUnsignedLong(in.getString());
                default -> in.skipChildren();
            }
        }
        return new FencingToken(epoch, term, counter);
    }

    private static Map<String, String> readLabels(JsonParser in) {
        Map<String, String> labels = new LinkedHashMap<>();
        for (String name = in.nextName(); name != null; name = in.nextName()) {
            labels.put(name, in.nextStringValue());
        }
        return Collections.unmodifiableMap(labels);
    }

    /** Returns the object that names a lease in a renewal. */
    static Json.Writable lease(Lease lease, boolean withProgress) {
        return out -> {
            startLease(out, lease.job);
            Trigger.Progress progress = lease.progress;
            if (withProgress && progress != null) {
                int[] kept =
                        progress.message().codePoints().limit(MESSAGE_CHARS_MAX).toArray();
                String message = new String(kept, 0, kept.length);
                Json.write(
                        out.writeName("progress"),
                        Json.object("done", progress.done(), "total", progress.total(), "message", message));
            }
            out.writeEndObject();
        };
    }

    /** Returns the object that reports an outcome. */
    static Json.Writable outcome(Lease lease, Outcome outcome) {
        return out -> {
            startLease(out, lease.job);
            out.writeNumberProperty("partition", lease.job.partition());
            Json.write(out.writeName(outcome.kind()), outcome.fields());
            out.writeEndObject();
        };
    }

    private static void startLease(JsonGenerator out, Delivery.Fields job) {
        out.writeStartObject();
        out.writeStringProperty("id", job.id());
        out.writeStringProperty("generation", Long.toUnsignedString(job.generation()));
        out.writeNumberProperty("attempt", job.attempt());
        out.writeObjectPropertyStart("token");
        out.writeStringProperty("epoch", Long.toUnsignedString(job.token().epoch()));
        out.writeStringProperty("term", Long.toUnsignedString(job.token().term()));
        out.writeStringProperty("counter", Long.toUnsignedString(job.token().counter()));
        out.writeEndObject();
    }
}
