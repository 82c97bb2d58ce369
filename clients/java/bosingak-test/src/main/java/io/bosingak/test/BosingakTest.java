package io.bosingak.test;

import io.bosingak.Bosingak;
import java.lang.annotation.Documented;
import java.lang.annotation.ElementType;
import java.lang.annotation.Inherited;
import java.lang.annotation.Retention;
import java.lang.annotation.RetentionPolicy;
import java.lang.annotation.Target;
import java.time.Clock;
import org.junit.jupiter.api.extension.ExtendWith;

/**
 * Gives a test class a one-node cluster with a virtual clock.
 *
 * <p>Constructors, tests and lifecycle methods can have parameters of the types {@link Bosingak}, {@link TestTime},
 * {@link Clock} and {@link DevCluster}. The cluster starts on first use or before the first test, and ends after the
 * class's last test. Meanwhile, clients without addresses and an access file call it.
 */
@Target(ElementType.TYPE)
@Retention(RetentionPolicy.RUNTIME)
@Documented
@Inherited
@ExtendWith(BosingakExtension.class)
public @interface BosingakTest {
    /**
     * The time at which the clock starts, such as {@code 2027-01-01T09:00 Asia/Seoul}, {@code 2027-01-01T00:00:00Z} or
     * {@code 2027-01-01}. The default is the real time.
     *
     * <p>A time without a zone is in the zone of a Spring application's {@code Clock} bean, or else in UTC.
     */
    String start() default "";
}
