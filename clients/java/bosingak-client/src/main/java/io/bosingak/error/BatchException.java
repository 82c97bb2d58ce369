package io.bosingak.error;

import io.bosingak.Command;
import java.util.List;
import org.jspecify.annotations.Nullable;

/** At least one command of a batch has failed. The others have taken effect. The cause is the first error. */
public final class BatchException extends BosingakException {
    private static final long serialVersionUID = 1;

    private final transient @Nullable List<Command.Result> results;

    /** Creates the exception for results of which at least one has an error. */
    public BatchException(List<Command.Result> results) {
        this(results, results.stream().filter(result -> result.error() != null).toList());
    }

    private BatchException(List<Command.Result> results, List<Command.Result> failed) {
        super(describe(results, failed), failed.get(0).error());
        this.results = List.copyOf(results);
    }

    /** Returns the result or the error of each command, in the order of the commands. */
    public List<Command.Result> results() {
        return results == null ? List.of() : results;
    }

    /** Returns whether every error is transient. */
    @Override
    public boolean isTransient() {
        return results().stream()
                .allMatch(result -> result.error() == null || result.error().isTransient());
    }

    private static Problem describe(List<Command.Result> results, List<Command.Result> failed) {
        Command.Result first = failed.get(0);
        String counts = failed.size() + " of " + results.size() + " commands failed";
        return Problem.of(
                0,
                "",
                counts + ", first " + first.command() + ": " + first.error().getMessage());
    }
}
