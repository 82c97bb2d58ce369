package io.bosingak.worker;

import io.bosingak.error.PayloadException;

/**
 * A payload or a dependency's output cannot be converted. The trigger follows its retry policy, because during a deploy
 * another instance may be able to read it. The superclass only serves programs that catch it.
 */
public final class UnreadablePayloadException extends GiveUpException {
    private static final long serialVersionUID = 1;

    UnreadablePayloadException(String message, PayloadException cause) {
        super(message, cause);
    }
}
