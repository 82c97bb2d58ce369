package io.bosingak.error;

import io.bosingak.model.HistoryGap;
import java.util.List;
import org.jspecify.annotations.Nullable;

/** A list has returned all the triggers that it found, but others may match. */
public final class IncompleteListException extends BosingakException {
    private static final long serialVersionUID = 1;

    private final transient @Nullable List<HistoryGap> gaps;
    private final boolean newLeader;

    public IncompleteListException(List<HistoryGap> gaps, boolean newLeader) {
        super(Problem.of(0, "", "more triggers may match: " + describe(gaps)), null);
        this.gaps = List.copyOf(gaps);
        this.newLeader = newLeader;
    }

    /** Returns the ended triggers that a label cannot find. */
    public List<HistoryGap> gaps() {
        return gaps == null ? List.of() : gaps;
    }

    /** Returns whether a partition has a new leader, which may not know all running triggers yet. */
    public boolean newLeader() {
        return newLeader;
    }

    private static String describe(List<HistoryGap> gaps) {
        List<String> topics = gaps.stream()
                .map(gap -> gap.topic().isEmpty() ? "all topics" : gap.topic())
                .toList();
        return gaps.isEmpty() ? "a partition has a new leader" : "history is missing for " + String.join(", ", topics);
    }
}
