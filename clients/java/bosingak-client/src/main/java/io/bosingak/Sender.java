package io.bosingak;

import static java.nio.charset.StandardCharsets.UTF_8;

import io.bosingak.error.BosingakException;
import io.bosingak.error.InvalidException;
import io.bosingak.error.Problem;
import io.bosingak.error.UnavailableException;
import io.bosingak.internal.Checks;
import io.bosingak.internal.Closes;
import io.bosingak.internal.Links;
import io.bosingak.internal.Request;
import io.bosingak.internal.Tags;
import io.bosingak.internal.Transport;
import io.bosingak.json.Json;
import io.bosingak.json.Records;
import io.bosingak.model.Receipt;
import io.bosingak.model.Scheduled;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.HashMap;
import java.util.Iterator;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.function.LongSupplier;
import java.util.stream.Collectors;
import org.jspecify.annotations.Nullable;

/** Sends commands, singly or in batches. */
final class Sender {
    static final int ITEMS_MAX = 1000;

    private record Group(int round, String namespace, Command.Kind kind) {}

    /** A command on its way, with the result of its last attempt. */
    static final class Item {
        final Command command;
        Command.@Nullable Result result;
        boolean unknown;

        Item(Command command) {
            this.command = command;
        }

        boolean isDecided() {
            return result != null && !(result.error() instanceof UnavailableException);
        }

        void fail(BosingakException error) {
            if (error instanceof UnavailableException unavailable) {
                unknown |= unavailable.outcomeUnknown();
                error = new UnavailableException(error.problem(), unknown, command.requestId(), error.getCause());
            }
            result = new Command.Result(command, null, null, error);
        }

        void succeed(Map<String, Object> response) {
            if (command.closesChildren()) {
                result = new Command.Result(command, null, null, null);
                return;
            }
            response.put("id", command.id());
            Scheduled scheduled =
                    command.operation() == Command.Operation.CANCEL ? null : Records.read(Scheduled.class, response);
            Receipt receipt = scheduled == null || scheduled.receipt() == null
                    ? Records.read(Receipt.class, response.get("receipt"))
                    : scheduled.receipt();
            result = new Command.Result(command, receipt, scheduled, null);
        }
    }

    private final Transport transport;

    Sender(Transport transport) {
        this.transport = transport;
    }

    long deadline() {
        return System.nanoTime() + transport.timeout().toNanos();
    }

    /** The recorder of unit tests takes only single calls. */
    boolean hasBatches() {
        return !transport.hasResponder();
    }

    /** Sends one command with its own call. */
    Command.Result single(Item item, long deadline) {
        Command command = item.command;
        String path = command.operation() == Command.Operation.SCHEDULE
                ? "triggers"
                : "triggers/" + Checks.segment("id", command.id()) + "/"
                        + Json.text(command.kind()).replace('_', '-');
        try {
            Request request = Request.of(
                    "POST", Request.path(command.namespace(), path), Closes.httpBody(command), command.requestId());
            item.succeed(transport.send(request, until(deadline), item.unknown).body());
        } catch (BosingakException e) {
            item.fail(e);
        }
        return item.result;
    }

    /**
     * Sends commands so that those of one id apply in order, and those of a tag with links. After an outage, the
     * remaining ones are not sent.
     */
    List<Command.Result> all(List<Command> commands, LongSupplier deadlines) {
        List<Item> items = commands.stream().map(Item::new).toList();
        Map<String, Integer> rounds = new HashMap<>();
        Map<Group, List<Item>> groups = new LinkedHashMap<>();
        // The group of the latest command of each tag that has links. The server keeps their order within a batch.
        Map<String, Group> latest = new HashMap<>();
        commands.stream()
                .filter(command -> command.closesChildren() || Links.areIn(command.body()))
                .forEach(command -> latest.put(tag(command), new Group(0, "", command.kind())));
        for (Item item : items) {
            Command command = item.command;
            Command.Kind kind = command.kind();
            Group before = latest.isEmpty() ? null : latest.get(tag(command));
            int first = before == null ? 0 : before.round() + (before.kind() == kind ? 0 : 1);
            int round = rounds.merge(
                    command.namespace() + "/" + command.id(),
                    Math.max(first, 1),
                    (last, min) -> Math.max(last + 1, min));
            Group group = new Group(round, command.namespace(), kind);
            groups.computeIfAbsent(group, absent -> new ArrayList<>()).add(item);
            if (before != null) {
                latest.put(tag(command), group);
            }
        }
        Iterator<List<Item>> chunks = groups.entrySet().stream()
                .sorted(Comparator.comparingInt(group -> group.getKey().round()))
                .flatMap(group -> chunks(group.getValue()).stream())
                .iterator();
        boolean reachable = true;
        while (reachable && chunks.hasNext()) {
            reachable = complete(chunks.next(), deadlines);
        }
        Problem unsent =
                Problem.of(0, "", "the command was not sent, because an earlier one found the cluster unavailable");
        items.stream()
                .filter(item -> item.result == null)
                .forEach(item -> item.fail(new UnavailableException(unsent, false, null, null)));
        return items.stream().map(item -> item.result).toList();
    }

    /** Splits items by the limits of a batch call. */
    static List<List<Item>> chunks(List<Item> items) {
        List<List<Item>> chunks = new ArrayList<>();
        int bytes = 0;
        for (Item item : items) {
            int size = item.command.body().getBytes(UTF_8).length + 1;
            if (chunks.isEmpty()
                    || chunks.get(chunks.size() - 1).size() == ITEMS_MAX
                    || bytes + size > Transport.BODY_BYTES_MAX - 16) {
                chunks.add(new ArrayList<>());
                bytes = 0;
            }
            chunks.get(chunks.size() - 1).add(item);
            bytes += size;
        }
        return chunks;
    }

    /** Makes one batch call for items of one operation and namespace. Returns false if they need single calls. */
    boolean batch(List<Item> items, long deadline) {
        Command first = items.get(0).command;
        boolean hasBatchCall =
                first.operation() == Command.Operation.SCHEDULE || first.operation() == Command.Operation.CANCEL;
        if (items.size() == 1 || !hasBatchCall || !hasBatches()) {
            return false;
        }
        String body =
                items.stream().map(item -> item.command.body()).collect(Collectors.joining(",", "{\"items\":[", "]}"));
        Request request = Request.of(
                "POST", Request.path(first.namespace(), "batch/" + Json.text(first.operation())), body, null);
        List<Map<String, Object>> results;
        try {
            results = Json.asObjects(
                    transport.send(request, until(deadline), false).body().get("results"));
        } catch (BosingakException e) {
            // Single calls show which command is invalid.
            if (e instanceof InvalidException) {
                return false;
            }
            items.forEach(item -> item.fail(e));
            return true;
        }
        // A stored body that is damaged can count as several items.
        if (results.size() != items.size()) {
            return false;
        }
        for (int i = 0; i < items.size(); i++) {
            Map<String, Object> result = results.get(i);
            if (result.get("problem") == null) {
                items.get(i).succeed(Json.asObject(result.get("response")));
            } else {
                items.get(i)
                        .fail(Records.read(Problem.class, result.get("problem")).toException());
            }
        }
        return true;
    }

    /** Retries the items of one chunk until the timeout. Returns whether all are decided. */
    private boolean complete(List<Item> open, LongSupplier deadlines) {
        long deadline = deadlines.getAsLong();
        for (int pauses = 0; batch(open, deadline); pauses++) {
            open = open.stream().filter(item -> !item.isDecided()).toList();
            if (open.isEmpty()) {
                return true;
            }
            long pauseMs = Transport.pauseMs(open.get(0).result.error(), pauses);
            if (pauseMs >= Transport.millisUntil(deadline)) {
                return false;
            }
            try {
                Thread.sleep(pauseMs);
            } catch (InterruptedException e) {
                Thread.currentThread().interrupt();
                return false;
            }
        }
        for (Item item : open) {
            single(item, open.size() == 1 ? deadline : deadlines.getAsLong());
            if (!item.isDecided()) {
                return false;
            }
        }
        return true;
    }

    private static String tag(Command command) {
        return command.namespace() + "/" + Tags.of(command.id());
    }

    private static Duration until(long deadline) {
        return Duration.ofMillis(Math.max(Transport.millisUntil(deadline), 0));
    }
}
