package io.bosingak;

import io.bosingak.error.IncompleteListException;
import io.bosingak.internal.Checks;
import io.bosingak.json.Json;
import io.bosingak.json.Records;
import io.bosingak.model.HistoryGap;
import io.bosingak.model.Trigger;
import java.time.Instant;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.function.Consumer;
import java.util.stream.Stream;
import org.jspecify.annotations.Nullable;

/** Selects triggers. All conditions must match. */
public final class TriggerQuery {
    private final Context context;
    private final List<String> labels = new ArrayList<>();
    private final Map<String, Object> filter = Json.object("label", labels);
    private int pageSize = Context.PAGE_SIZE;
    private Consumer<@Nullable Instant> onProgress = reached -> {};

    TriggerQuery(Context context) {
        this.context = context;
    }

    /** Selects one topic. */
    public TriggerQuery topic(String topic) {
        return set("topic", topic);
    }

    /** Selects triggers in any of the states. */
    public TriggerQuery state(Trigger.State... states) {
        return set("state", List.of(states));
    }

    /** Selects triggers that have the label, including ended ones. The key must not contain {@code =}. */
    public TriggerQuery label(String key, String value) {
        Checks.require(!key.contains("="), "labels", "a key without \"=\", which a filter cannot express", key);
        labels.add(key + "=" + value);
        return this;
    }

    /** Selects triggers that wait for a dependency, their children or a slot of their concurrency key. */
    public TriggerQuery blocked() {
        return set("blocked", true);
    }

    /** Selects triggers that are due at or after a time. */
    public TriggerQuery dueFrom(Instant from) {
        return set("dueFrom", from);
    }

    /** Selects triggers that are due before a time. */
    public TriggerQuery dueTo(Instant to) {
        return set("dueTo", to);
    }

    /** Returns triggers as {@link Bosingak#getWithHistory} does. A search by label without a state implies it. */
    public TriggerQuery withHistory() {
        return set("withHistory", true);
    }

    /** Selects the triggers that a worker holds now, in order of time. It implies {@link #withHistory}. */
    public TriggerQuery running() {
        return withHistory().set("running", true);
    }

    /** Selects the triggers that have failed or were snoozed, and will run again, in order of time. */
    public TriggerQuery retrying() {
        return set("retrying", true);
    }

    /** Orders by time, with the latest first. */
    public TriggerQuery newestFirst() {
        return set("order", "time_descending");
    }

    /**
     * Sets a listener that is called between pages. A list with history in order of time passes the time that it has
     * reached, and others pass null.
     */
    public TriggerQuery onProgress(Consumer<@Nullable Instant> listener) {
        Checks.require(listener != null, "onProgress", "a listener", null);
        onProgress = listener;
        return this;
    }

    /** Sets how many triggers one call reads: 1 to 1,000, and 100 by default. The stream still has all of them. */
    public TriggerQuery pageSize(int pageSize) {
        this.pageSize = Checks.range("pageSize", pageSize, 1, 1000);
        return this;
    }

    /**
     * Returns the triggers, by default by partition, topic, priority and due time. Pages are read as needed. If the
     * stream may lack a match, it throws {@link IncompleteListException} after its last trigger.
     */
    public Stream<Trigger> stream() {
        boolean hasHistory = filter.containsKey("withHistory");
        return context.list("list", "triggers", filter, pageSize, "triggers", Trigger.class, page -> {
            Map<String, Object> coverage = Json.asObject(page.get("coverage"));
            if (!page.getOrDefault("nextPageToken", "").equals("")) {
                onProgress.accept((Instant) Records.value(Instant.class, coverage.get("reached")));
            } else if (hasHistory || !coverage.isEmpty()) {
                requireComplete(coverage);
            }
        });
    }

    private static void requireComplete(Map<String, Object> coverage) {
        // A node that reports no coverage has searched the history of no topic.
        List<HistoryGap> gaps = coverage.isEmpty() ? List.of(new HistoryGap("", null)) : gapsOf(coverage);
        boolean newLeader = Boolean.TRUE.equals(coverage.get("newLeader"));
        if (!gaps.isEmpty() || newLeader) {
            throw new IncompleteListException(gaps, newLeader);
        }
    }

    private static List<HistoryGap> gapsOf(Map<String, Object> coverage) {
        return Json.asObjects(coverage.get("gaps")).stream()
                .map(gap -> Records.read(HistoryGap.class, gap))
                .toList();
    }

    private TriggerQuery set(String field, Object value) {
        filter.put(field, value);
        return this;
    }
}
