package io.bosingak.spring.inbox;

import static org.springframework.transaction.TransactionDefinition.ISOLATION_DEFAULT;
import static org.springframework.transaction.TransactionDefinition.PROPAGATION_NOT_SUPPORTED;
import static org.springframework.transaction.TransactionDefinition.PROPAGATION_REQUIRES_NEW;

import java.lang.reflect.Method;
import org.jspecify.annotations.Nullable;
import org.springframework.beans.factory.BeanFactory;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.interceptor.TransactionAspectSupport;
import org.springframework.transaction.interceptor.TransactionAttribute;
import org.springframework.transaction.interceptor.TransactionAttributeSource;

/**
 * Reports each call of a method that declares an isolation to {@link RequiredIsolation}. If that method joins the
 * inbox's transaction, Spring drops its isolation silently. Only the call itself can show this.
 */
final class IsolationWatcher implements TransactionAttributeSource {
    private final TransactionAttributeSource source;

    private IsolationWatcher(TransactionAttributeSource source) {
        this.source = source;
    }

    static void install(BeanFactory beans) {
        for (TransactionAspectSupport aspect : beans.getBeanProvider(TransactionAspectSupport.class)) {
            TransactionAttributeSource source = sourceOf(aspect);
            if (source != null) {
                aspect.setTransactionAttributeSource(new IsolationWatcher(source));
            }
        }
    }

    /** Returns the application's own source of that advice. */
    static @Nullable TransactionAttributeSource sourceOf(TransactionAspectSupport aspect) {
        TransactionAttributeSource source = aspect.getTransactionAttributeSource();
        return source instanceof IsolationWatcher watcher ? watcher.source : source;
    }

    @Override
    public boolean isCandidateClass(Class<?> type) {
        return source.isCandidateClass(type);
    }

    @Override
    public @Nullable TransactionAttribute getTransactionAttribute(Method method, @Nullable Class<?> type) {
        TransactionAttribute attribute = source.getTransactionAttribute(method, type);
        if (attribute != null && losesIsolation(attribute)) {
            RequiredIsolation.require(attribute.getIsolationLevel(), method);
        }
        return attribute;
    }

    /** Returns whether it has an isolation, and joins a running transaction. */
    static boolean losesIsolation(TransactionDefinition definition) {
        return definition.getIsolationLevel() != ISOLATION_DEFAULT
                && definition.getPropagationBehavior() != PROPAGATION_REQUIRES_NEW
                && definition.getPropagationBehavior() != PROPAGATION_NOT_SUPPORTED;
    }
}
