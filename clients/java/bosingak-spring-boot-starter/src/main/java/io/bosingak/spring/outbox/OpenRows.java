package io.bosingak.spring.outbox;

import io.bosingak.spring.outbox.OutboxTable.Key;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;

/**
 * The rows of a page that are not sent yet, and the rules for their order.
 *
 * <p>Each row follows the earlier rows of its trigger, and a row with links follows all earlier rows of its tag. It
 * shares their round only if it cannot pass them there, or if they are all mere children, which have no order.
 */
final class OpenRows {
    // Bounds the memory. The rows of a round also fit into one batch call.
    private static final int ROUND_BYTES_MAX = 1_000_000;

    /** The rows of one tag that precede the current one. */
    private static final class Earlier {
        boolean haveLinks;
        // Within a batch, the cluster keeps the order of a tag, unless a schedule finds its own trigger running.
        boolean areCreations = true;
        boolean areChildren = true;

        boolean admit(Key key) {
            return key.hasLinks()
                    ? key.isSchedule() && (areCreations || (areChildren && key.isMereChild()))
                    : !haveLinks;
        }

        void add(Key key, boolean isInRound, boolean isIdle) {
            haveLinks |= key.hasLinks();
            areCreations &= isInRound && key.isSchedule() && (!key.replaces() || isIdle);
            areChildren &= isInRound && key.isMereChild();
        }
    }

    private final List<Key> open;
    private final Set<String> heldTags;
    private final Set<String> heldTriggers = new HashSet<>();
    private final Set<Key> idle = new HashSet<>();

    /** {@code heldTags} have waiting rows before the page. */
    OpenRows(List<Key> page, Set<String> heldTags) {
        open = new ArrayList<>(page);
        this.heldTags = new HashSet<>(heldTags);
    }

    boolean isEmpty() {
        return open.isEmpty();
    }

    /** Returns the rows that could share a round with later ones if their triggers were known to be idle. */
    List<Key> uncertain() {
        Set<String> triggers = new HashSet<>();
        return open.stream()
                .filter(key -> triggers.add(key.trigger()) && key.isSchedule() && key.hasLinks() && key.replaces())
                .toList();
    }

    /** Records that the triggers of these rows are absent or have ended. */
    void setIdle(Set<Key> rows) {
        idle.addAll(rows);
    }

    /** Removes and returns the rows that can be sent at the same time. */
    List<Key> takeRound() {
        List<Key> round = new ArrayList<>();
        Set<String> triggers = new HashSet<>();
        Map<String, Earlier> tags = new HashMap<>();
        long bytes = 0;
        for (Key key : open) {
            Earlier earlier = tags.get(key.tag());
            boolean isInRound = triggers.add(key.trigger()) && (earlier == null || earlier.admit(key));
            if (isInRound) {
                bytes += key.bytes();
                if (bytes > ROUND_BYTES_MAX && !round.isEmpty()) {
                    break;
                }
                round.add(key);
            }
            tags.computeIfAbsent(key.tag(), tag -> new Earlier()).add(key, isInRound, idle.contains(key));
        }
        open.removeAll(new HashSet<>(round));
        return round;
    }

    /** Leaves out the rows that must follow these, or the rows before the page. Returns whether there were any. */
    boolean holdBehind(List<Key> staying) {
        staying.forEach(this::hold);
        int before = open.size();
        for (var rows = open.iterator(); rows.hasNext(); ) {
            Key key = rows.next();
            if (heldTriggers.contains(key.trigger()) || (key.hasLinks() && heldTags.contains(key.tag()))) {
                hold(key);
                rows.remove();
            }
        }
        return open.size() < before;
    }

    private void hold(Key key) {
        heldTriggers.add(key.trigger());
        heldTags.add(key.tag());
    }
}
