package io.bosingak.internal;

import static java.nio.charset.StandardCharsets.UTF_8;

import io.bosingak.json.Json;
import java.util.Collection;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.stream.Stream;
import org.jspecify.annotations.Nullable;

/** The links of a schedule, with the checks that the server would make too late for a stored command. */
public final class Links {
    private static final List<String> FIELDS = List.of("dependsOn", "concurrency", "children", "parent");
    private static final int DEPENDENCIES_MAX = 32;
    private static final int LIMIT_MAX = 100;

    private final Set<String> dependsOn = new LinkedHashSet<>();
    // The caller has given dependencies, although their list may be empty.
    private boolean hasList;
    private boolean ignoresFailures;
    private @Nullable String parent;
    private boolean hasChildren;
    private boolean waitsForDeadLetters;
    private @Nullable String key;
    private int limit;
    private boolean isStrict;

    /** Returns whether the body of a schedule has any link. */
    public static boolean areIn(String body) {
        try {
            // The search spares most bodies the parser.
            return FIELDS.stream().anyMatch(body::contains)
                    && FIELDS.stream().anyMatch(Json.parse(body.getBytes(UTF_8))::containsKey);
        } catch (IllegalArgumentException e) {
            // The cluster rejects such a body.
            return false;
        }
    }

    /** Returns the text that the body of each child of this parent contains. */
    public static String parentField(String parent) {
        return "\"parent\":" + Json.write(parent);
    }

    public void dependOn(Collection<String> ids) {
        hasList = true;
        for (String id : ids) {
            Checks.require(dependsOn.add(name("dependsOn", id)), "dependsOn", "each id only once", id);
        }
        Checks.require(dependsOn.size() <= DEPENDENCIES_MAX, "dependsOn", "at most 32 ids", dependsOn.size());
    }

    public void ignoreFailures() {
        ignoresFailures = true;
    }

    public void setParent(String id) {
        parent = name("parent", id);
    }

    public void addChildren(boolean waitForDeadLetters) {
        hasChildren = true;
        waitsForDeadLetters |= waitForDeadLetters;
    }

    public void setConcurrency(String key, int limit) {
        this.key = Checks.id("concurrency.key", key);
        this.limit = Checks.range("concurrency.limit", limit, 1, LIMIT_MAX);
    }

    public void setStrict() {
        isStrict = true;
    }

    /** Returns a generated id with the tag of the links. */
    public String tagged(String random) {
        String other = first();
        if (other == null) {
            return random;
        }
        String tag = Tags.of(other);
        String id = "{" + tag + "}-" + random;
        Checks.require(
                id.length() <= 128 && Tags.of(id).equals(tag),
                !dependsOn.isEmpty() ? "dependsOn" : parent != null ? "parent" : "concurrency.key",
                "an id of your own, or a tag of at most 89 characters without \"}\" for a generated one",
                tag);
        return id;
    }

    /** Returns the labels that the server will add. */
    public List<String> labels() {
        return Stream.of(parent == null ? "" : "parent", key == null ? "" : "concurrency-key")
                .filter(label -> !label.isEmpty())
                .toList();
    }

    /** Checks the links of the trigger with this id, and returns their fields. Unused fields are null. */
    public Map<String, Object> fields(String id) {
        for (String dependency : dependsOn) {
            checkOther("dependsOn", dependency, id);
            Checks.require(!dependency.equals(parent), "dependsOn", "another trigger than the parent", dependency);
        }
        Checks.require(!ignoresFailures || hasList, "ignoreFailedDependencies", "dependsOn too", null);
        Checks.require(!isStrict || key != null, "concurrency.strict", "a concurrency key too", null);
        if (parent != null) {
            checkOther("parent", parent, id);
        }
        if (key != null) {
            checkTag("concurrency.key", key, id);
        }
        return Json.object(
                "dependsOn", dependsOn.isEmpty() ? null : dependsOn,
                "concurrency", key == null ? null : Json.object("key", key, "limit", limit, "strict", isStrict),
                "children", hasChildren ? Map.of("waitForDeadLetters", waitsForDeadLetters) : null,
                "parent", parent,
                "ignoreFailedDependencies", ignoresFailures && !dependsOn.isEmpty() ? true : null);
    }

    private @Nullable String first() {
        return dependsOn.stream().findFirst().orElse(parent != null ? parent : key);
    }

    private static String name(String field, String name) {
        return Checks.unreserved(field, Checks.id(field, name));
    }

    private void checkOther(String field, String other, String id) {
        Checks.require(!other.equals(id), field, "another trigger than this one", other);
        checkTag(field, other, id);
    }

    /** All advice names the tag of the first link, so that following it does not break another link. */
    private void checkTag(String field, String other, String id) {
        String tag = Tags.of(Objects.requireNonNull(first()));
        if (!tag.equals(Tags.of(other))) {
            Checks.require(false, field, "the tag of the other links, as in name-{" + tag + "}", other);
        }
        if (!tag.equals(Tags.of(id))) {
            Checks.require(false, field, "the tag of the id " + id + ", or an id such as job-{" + tag + "}", other);
        }
    }
}
