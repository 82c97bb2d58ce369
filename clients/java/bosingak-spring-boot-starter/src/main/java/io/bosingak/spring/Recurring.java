package io.bosingak.spring;

import io.bosingak.model.Series;
import java.lang.annotation.Documented;
import java.lang.annotation.ElementType;
import java.lang.annotation.Retention;
import java.lang.annotation.RetentionPolicy;
import java.lang.annotation.Target;

/**
 * Runs a method of a singleton bean on a schedule, on one instance of the application at a time.
 *
 * <p>The method returns nothing, and may take the {@code Delivery}. An occurrence is skipped while the previous run is
 * in progress. Exactly one of {@link #cron} and {@link #every} is required. All strings may contain placeholders.
 *
 * <p>Unlike {@code @Scheduled}, a method that throws is retried: by default for about a day.
 */
@Documented
@Target(ElementType.METHOD)
@Retention(RetentionPolicy.RUNTIME)
public @interface Recurring {
    /** The value of {@link #cron} or {@link #every} that turns the method off. Use it instead of a condition on the bean. */
    String DISABLED = "-";

    /** The name of the job. Its series and its topic are {@code spring.application.name}, a dot, and this name. */
    String id();

    /** Spring's six fields, which begin with the second, or a macro such as "@daily". It requires {@link #zone}. */
    String cron() default "";

    /** The time zone of {@link #cron} and of the days off, such as "Asia/Seoul". */
    String zone() default "";

    /** A fixed rate in whole seconds, such as "10s" or "PT1H". Occurrences are its multiples since 1970. */
    String every() default "";

    /** Up to 8 calendars whose days are days off. "kr-holidays" has the public holidays of South Korea. */
    String[] calendars() default {};

    /**
     * The policy for an occurrence on a day off. The default is SKIP, the only policy for {@link #every}. A rule that
     * is rarer than weekly, such as a monthly one, must set it.
     */
    Series.DayOff dayOff() default Series.DayOff.UNSPECIFIED;

    /** The weekdays that are days off, such as "SUN", or "NONE". The default is "NONE" with SKIP, else "SAT,SUN". */
    String weekend() default "";

    /**
     * The number of attempts for each occurrence, from 1 to 100. With 0, the topic's policy applies. With 1, a run that
     * a shutdown interrupts becomes a dead letter.
     */
    int maxAttempts() default 0;

    /** See {@link TriggerHandler#backoff}. */
    String backoff() default "";

    /** See {@link TriggerHandler#multiplier}. */
    double multiplier() default 0;

    /** See {@link TriggerHandler#maxBackoff}. */
    String maxBackoff() default "";

    /** See {@link TriggerHandler#concurrency}. */
    int concurrency() default 0;

    /** See {@link TriggerHandler#timeout}. */
    String timeout() default "";

    /** See {@link TriggerHandler#deduplicate}. */
    boolean deduplicate() default false;
}
