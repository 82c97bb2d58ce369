package io.bosingak.spring.inbox;

import java.lang.reflect.Field;
import org.jspecify.annotations.Nullable;
import org.springframework.aop.framework.AopProxyUtils;
import org.springframework.beans.factory.BeanFactory;
import org.springframework.beans.factory.config.SingletonBeanRegistry;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.TransactionStatus;
import org.springframework.transaction.support.TransactionOperations;
import org.springframework.transaction.support.TransactionTemplate;
import org.springframework.util.ReflectionUtils;

/**
 * Reports each use of a {@link TransactionTemplate} that has an isolation to {@link RequiredIsolation}. Spring has no
 * callback for joining a transaction, so this stands between such a template and its transaction manager.
 */
record TemplateWatcher(PlatformTransactionManager manager, Field field) implements PlatformTransactionManager {
    /** Finds the templates in the fields of beans, because a service usually constructs its own. */
    static void install(BeanFactory beans) {
        if (beans instanceof SingletonBeanRegistry registry) {
            for (String name : registry.getSingletonNames()) {
                watchFields(registry.getSingleton(name));
            }
        }
    }

    private static void watchFields(@Nullable Object bean) {
        if (bean == null) {
            return;
        }
        try {
            ReflectionUtils.doWithFields(
                    bean.getClass(),
                    field -> watch(field.get(bean), field),
                    field -> TransactionOperations.class.isAssignableFrom(field.getType()) && field.trySetAccessible());
        } catch (IllegalStateException e) {
            // A library's bean has a field whose type is in an optional dependency that the application lacks.
            return;
        }
        watchFields(AopProxyUtils.getSingletonTarget(bean));
    }

    private static void watch(@Nullable Object value, Field field) {
        if (value instanceof TransactionTemplate template && IsolationWatcher.losesIsolation(template)) {
            PlatformTransactionManager manager = template.getTransactionManager();
            if (manager != null && !(manager instanceof TemplateWatcher)) {
                template.setTransactionManager(new TemplateWatcher(manager, field));
            }
        }
    }

    @Override
    public TransactionStatus getTransaction(@Nullable TransactionDefinition definition) {
        if (definition != null && IsolationWatcher.losesIsolation(definition)) {
            RequiredIsolation.require(definition.getIsolationLevel(), field);
        }
        return manager.getTransaction(definition);
    }

    @Override
    public void commit(TransactionStatus status) {
        manager.commit(status);
    }

    @Override
    public void rollback(TransactionStatus status) {
        manager.rollback(status);
    }
}
