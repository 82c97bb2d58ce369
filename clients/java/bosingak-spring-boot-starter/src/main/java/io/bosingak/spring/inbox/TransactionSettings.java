package io.bosingak.spring.inbox;

import static org.springframework.transaction.TransactionDefinition.PROPAGATION_NESTED;
import static org.springframework.transaction.TransactionDefinition.PROPAGATION_NEVER;
import static org.springframework.transaction.TransactionDefinition.PROPAGATION_NOT_SUPPORTED;
import static org.springframework.transaction.TransactionDefinition.PROPAGATION_REQUIRES_NEW;

import io.bosingak.error.PayloadException;
import io.bosingak.internal.Throwables;
import io.bosingak.spring.jdbc.Database;
import io.bosingak.worker.GiveUpException;
import io.bosingak.worker.RetryException;
import io.bosingak.worker.SnoozeException;
import java.lang.reflect.Modifier;
import java.time.Duration;
import java.util.List;
import java.util.Objects;
import java.util.stream.Stream;
import javax.sql.DataSource;
import org.jspecify.annotations.Nullable;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;
import org.springframework.beans.BeanWrapper;
import org.springframework.beans.BeansException;
import org.springframework.beans.PropertyAccessorFactory;
import org.springframework.beans.factory.BeanFactory;
import org.springframework.objenesis.ObjenesisStd;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.TransactionStatus;
import org.springframework.transaction.interceptor.NoRollbackRuleAttribute;
import org.springframework.transaction.interceptor.RuleBasedTransactionAttribute;
import org.springframework.transaction.interceptor.TransactionAttribute;
import org.springframework.transaction.support.DefaultTransactionDefinition;
import org.springframework.transaction.support.ResourceTransactionManager;
import org.springframework.util.Assert;

/**
 * The settings of the inbox's transaction for one handler.
 *
 * @param rules the method's rollback rules, or null if every exception rolls back
 */
record TransactionSettings(
        PlatformTransactionManager manager, TransactionDefinition definition, @Nullable TransactionAttribute rules) {
    private static final Logger LOG = LoggerFactory.getLogger(Inbox.class);

    private static final String SEPARATE = ", so its changes commit without the inbox's key and can be applied twice. ";
    private static final String REMOVE = "Remove the propagation: each delivery gets a new transaction anyway";

    /** Returns the settings for a handler that cannot join the inbox's transaction, or declares none. */
    static TransactionSettings defaults(BeanFactory beans, String name) {
        PlatformTransactionManager manager = primary(beans);
        Assert.state(manager != null, "deduplicate = true needs one PlatformTransactionManager, or a @Primary one");
        DefaultTransactionDefinition definition = new DefaultTransactionDefinition();
        definition.setName(name);
        return new TransactionSettings(manager, definition, null);
    }

    /** Returns the method's own settings, or null if it cannot join. Warns of each setting that will not apply. */
    static @Nullable TransactionSettings of(DeclaredTransaction declared, Database database, BeanFactory beans) {
        TransactionAttribute attribute;
        Object selected;
        try {
            attribute = Objects.requireNonNull(declared.attribute());
            selected = declared.manager();
        } catch (BeansException | IllegalArgumentException e) {
            warn(declared, "invalid transaction attributes, so every attempt fails: " + e.getMessage());
            return null;
        }
        if (!(selected instanceof PlatformTransactionManager manager)
                || !(isOn(database, manager) || manager.equals(primary(beans)))) {
            warn(
                    declared,
                    "a transaction manager that is not on the primary DataSource" + SEPARATE
                            + "Make the handler idempotent by delivery.idempotencyKey()");
            return null;
        }
        String conflict = conflict(attribute.getPropagationBehavior(), manager);
        if (conflict != null) {
            warn(declared, "the propagation " + conflict + REMOVE);
            return null;
        }
        if (attribute.isReadOnly()) {
            warn(
                    declared,
                    "readOnly = true, but the inbox must write its key. So the method runs in a read-write"
                            + " transaction, never on a replica, and its changes commit. Remove one of the two");
        }
        DefaultTransactionDefinition definition = new DefaultTransactionDefinition();
        definition.setName(declared.name());
        definition.setIsolationLevel(attribute.getIsolationLevel());
        definition.setTimeout(attribute.getTimeout());
        TransactionSettings settings = new TransactionSettings(manager, definition, attribute);
        settings.checkRules(declared, attribute);
        return settings;
    }

    TransactionSettings withIsolation(int level) {
        DefaultTransactionDefinition changed = new DefaultTransactionDefinition(definition);
        changed.setIsolationLevel(level);
        return new TransactionSettings(manager, changed, rules);
    }

    TransactionStatus begin() {
        return manager.getTransaction(definition);
    }

    /**
     * Returns whether the handler's changes commit although it has thrown. That ends the trigger, because a further
     * attempt would repeat them or be skipped. So it takes an explicit rule, and never follows a request to run again.
     */
    boolean commitsDespite(Throwable error) {
        if (rules == null
                || rules.rollbackOn(error)
                || Throwables.orNull(error::getCause) instanceof PayloadException
                || !Throwables.signals(error).stream().allMatch(GiveUpException.class::isInstance)) {
            return false;
        }
        // Without a rule, Spring commits only after checked exceptions.
        return error instanceof RuntimeException
                || error instanceof Error
                || (rules instanceof RuleBasedTransactionAttribute based
                        && based.getRollbackRules().stream()
                                .anyMatch(
                                        rule -> rule instanceof NoRollbackRuleAttribute && rule.getDepth(error) >= 0));
    }

    private void checkRules(DeclaredTransaction declared, TransactionAttribute attribute) {
        // Rules can only be asked about instances.
        Stream<Throwable> thrown = Stream.of(declared.method().getExceptionTypes())
                .filter(type -> !Modifier.isAbstract(type.getModifiers()))
                .map(type -> (Throwable) new ObjenesisStd(false).newInstance(type));
        List<String> overruled = Stream.concat(
                        thrown,
                        Stream.of(new RetryException("", Duration.ZERO), new SnoozeException("", Duration.ZERO)))
                .filter(error -> !attribute.rollbackOn(error) && !commitsDespite(error))
                .map(error -> error.getClass().getSimpleName())
                .toList();
        if (!overruled.isEmpty()) {
            warn(
                    declared,
                    "can throw " + String.join(" or ", overruled) + ", after which Spring would commit. Its changes are"
                            + " rolled back instead, because the next attempt would repeat them. To confirm that, name"
                            + " the exception in rollbackFor");
        }
    }

    private static @Nullable String conflict(int propagation, PlatformTransactionManager manager) {
        return switch (propagation) {
            case PROPAGATION_REQUIRES_NEW -> "REQUIRES_NEW" + SEPARATE;
            case PROPAGATION_NOT_SUPPORTED -> "NOT_SUPPORTED" + SEPARATE;
            case PROPAGATION_NEVER -> "NEVER, so every attempt fails in the inbox's transaction. ";
            case PROPAGATION_NESTED ->
                manager instanceof ResourceTransactionManager owner && owner.getResourceFactory() instanceof DataSource
                        ? null
                        : "NESTED, so every attempt fails unless its manager has savepoints. ";
            default -> null;
        };
    }

    /** The managers for JDBC, JPA and Hibernate have this property, but no common interface for it. */
    private static boolean isOn(Database database, PlatformTransactionManager manager) {
        BeanWrapper properties = PropertyAccessorFactory.forBeanPropertyAccess(manager);
        return properties.isReadableProperty("dataSource")
                && properties.getPropertyValue("dataSource") instanceof DataSource dataSource
                && database.uses(dataSource);
    }

    private static @Nullable PlatformTransactionManager primary(BeanFactory beans) {
        return beans.getBeanProvider(PlatformTransactionManager.class).getIfUnique();
    }

    private static void warn(DeclaredTransaction declared, String problem) {
        LOG.warn("{} has deduplicate = true and {}", declared.name(), problem);
    }
}
