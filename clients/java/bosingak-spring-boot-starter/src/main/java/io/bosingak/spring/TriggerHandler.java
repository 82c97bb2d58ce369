package io.bosingak.spring;

import java.lang.annotation.Documented;
import java.lang.annotation.ElementType;
import java.lang.annotation.Retention;
import java.lang.annotation.RetentionPolicy;
import java.lang.annotation.Target;

/**
 * Marks a method of a singleton bean as the handler of a topic.
 *
 * <p>The method returns nothing. It takes the payload, the {@code Delivery}, both in any order, or neither. The trigger
 * completes when the method returns, and is retried when it throws. Delivery is at least once.
 *
 * <p>Each start writes the retry elements that are set to the topic, which needs a client key with the role {@code
 * service}. An element that you remove returns to its default. The topic keeps its other settings, and a trigger's own
 * retry settings take precedence.
 */
@Documented
@Target(ElementType.METHOD)
@Retention(RetentionPolicy.RUNTIME)
public @interface TriggerHandler {
    /** The topic. It may contain placeholders. */
    String topic();

    /** The number of threads that only this handler uses. With 0, it shares {@code bosingak.worker.concurrency}. */
    int concurrency() default 0;

    /** The time after which the handler is interrupted and its attempt fails, such as "30s". Unlimited if empty. */
    String timeout() default "";

    /** The number of attempts, from 1 to 100. A topic has 36 by default. */
    int maxAttempts() default 0;

    /** The delay before the second attempt, from "1ms" to "1h". A topic has "1s" by default. */
    String backoff() default "";

    /** The factor by which the delay grows with each attempt, from 1 to 10. A topic has 2 by default. */
    double multiplier() default 0;

    /** The longest delay, up to "24h". A topic has "1h" by default. */
    String maxBackoff() default "";

    /**
     * Whether to record the trigger in the handler's database transaction, so that its writes commit only once. After a
     * serialization failure or a deadlock, the method runs again within its attempt, unless the job has only one.
     */
    boolean deduplicate() default false;
}
