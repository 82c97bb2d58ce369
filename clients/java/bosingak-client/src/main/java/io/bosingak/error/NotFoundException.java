package io.bosingak.error;

import java.util.Set;
import org.jspecify.annotations.Nullable;

/** No record has this id, or a schedule names a dependency or a parent that does not exist. */
public final class NotFoundException extends BosingakException {
    private static final long serialVersionUID = 1;

    public NotFoundException(Problem problem) {
        super(problem, null);
    }

    /** Returns the id of the missing dependency or parent, or null if the call's own record is missing. */
    public @Nullable String missingLink() {
        boolean isLink = Set.of("dependency", "parent").contains(metadata().getOrDefault("what", ""));
        return isLink ? metadata().get("id") : null;
    }
}
