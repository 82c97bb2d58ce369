package io.bosingak.internal;

import io.bosingak.worker.GiveUpException;
import io.bosingak.worker.RetryException;
import io.bosingak.worker.SnoozeException;
import io.bosingak.worker.UnreadablePayloadException;
import java.util.ArrayList;
import java.util.Collections;
import java.util.IdentityHashMap;
import java.util.List;
import java.util.Set;
import java.util.function.Supplier;
import org.jspecify.annotations.Nullable;

/** Inspects the exceptions of applications, whose methods may throw and whose causes may form a cycle. */
public final class Throwables {
    private static final List<Class<?>> SIGNALS =
            List.of(GiveUpException.class, RetryException.class, SnoozeException.class);
    private static final int VISITS_MAX = 1000;

    private Throwables() {}

    /**
     * Returns the outermost exception that requests an outcome in the chain of causes. If there is none, searches the
     * suppressed exceptions in the same way, and returns all matches of the first type that has any: {@link
     * GiveUpException}, then {@link RetryException}, then {@link SnoozeException}.
     */
    public static List<Throwable> signals(Throwable error) {
        return signals(error, new ArrayList<>());
    }

    /** Returns the first member of a group that requests no outcome, if the other members request only a snooze. */
    public static @Nullable Throwable failureBesideSnooze(Throwable error) {
        List<Throwable> members = new ArrayList<>();
        if (signals(error, members).stream().noneMatch(SnoozeException.class::isInstance)) {
            return null;
        }
        return members.stream()
                .filter(member -> signals(member).isEmpty())
                .findFirst()
                .orElse(null);
    }

    /** Adds the exception, and each suppressed one that the search visits, to {@code members}. */
    private static List<Throwable> signals(Throwable error, List<Throwable> members) {
        Set<Throwable> seen = identitySet();
        List<Throwable> found = new ArrayList<>();
        members.add(error);
        for (int i = 0; i < members.size(); i++) {
            List<Throwable> chain = chain(members.get(i), seen);
            chain.stream()
                    .filter(link -> SIGNALS.stream().anyMatch(type -> type.isInstance(link)))
                    .filter(link -> !(link instanceof UnreadablePayloadException))
                    .findFirst()
                    .ifPresentOrElse(
                            found::add, () -> chain.forEach(link -> members.addAll(List.of(link.getSuppressed()))));
        }
        return SIGNALS.stream()
                .map(type -> found.stream().filter(type::isInstance).toList())
                .filter(matches -> !matches.isEmpty())
                .findFirst()
                .orElse(List.of());
    }

    /** Returns the innermost cause, which may be the exception itself. */
    public static Throwable root(Throwable error) {
        List<Throwable> chain = chain(error, identitySet());
        return chain.get(chain.size() - 1);
    }

    /** Returns the result of {@code toString}, or else the name of the class. */
    public static String text(Throwable error) {
        String text = orNull(error::toString);
        return text == null ? error.getClass().getName() : text;
    }

    /** Calls a method that an application can override. Returns null if it throws. */
    public static <T> @Nullable T orNull(Supplier<@Nullable T> method) {
        try {
            return method.get();
        } catch (Throwable e) {
            return null;
        }
    }

    private static List<Throwable> chain(Throwable error, Set<Throwable> seen) {
        List<Throwable> chain = new ArrayList<>();
        for (Throwable link = error;
                link != null && seen.size() < VISITS_MAX && seen.add(link);
                link = orNull(link::getCause)) {
            chain.add(link);
        }
        return chain;
    }

    private static Set<Throwable> identitySet() {
        return Collections.newSetFromMap(new IdentityHashMap<>());
    }
}
