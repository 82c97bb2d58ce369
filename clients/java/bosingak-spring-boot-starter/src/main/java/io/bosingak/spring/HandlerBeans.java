package io.bosingak.spring;

import java.lang.reflect.Method;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.HashMap;
import java.util.HashSet;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import org.jspecify.annotations.Nullable;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;
import org.springframework.aop.framework.AopProxyUtils;
import org.springframework.aop.framework.autoproxy.AutoProxyUtils;
import org.springframework.aop.scope.ScopedProxyUtils;
import org.springframework.beans.factory.BeanFactory;
import org.springframework.beans.factory.FactoryBean;
import org.springframework.beans.factory.config.BeanPostProcessor;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.core.MethodIntrospector;
import org.springframework.core.NestedExceptionUtils;
import org.springframework.core.annotation.AnnotatedElementUtils;
import org.springframework.util.ClassUtils;
import org.springframework.util.ReflectionUtils;

/**
 * Finds the methods that have {@link TriggerHandler} or {@link Recurring}.
 *
 * <p>The type that Spring knows can hide them: it may be an interface, a superclass or a proxy. So this class also
 * watches the objects that Spring creates, and creates the lazy beans that {@link HandlerScan} points to.
 */
final class HandlerBeans implements BeanPostProcessor {
    private static final Logger LOG = LoggerFactory.getLogger(HandlerBeans.class);

    /**
     * An annotated method.
     *
     * @param hidden whether the type that Spring knows is not the method's. The errors of such a method do not
     *     stop the start.
     */
    record Found(String beanName, Class<?> type, Method method, boolean hidden) {
        String origin() {
            return type.getName() + "." + method.getName() + " of the bean " + beanName;
        }
    }

    final HandlerProblems problems = new HandlerProblems();

    private final ConfigurableApplicationContext context;
    private final ConfigurableListableBeanFactory beans;
    private final Map<Class<?>, Set<Method>> methods = new ConcurrentHashMap<>();
    // The monitor guards the next three fields. It is never held while a bean is created.
    private final Map<String, Class<?>> types = new LinkedHashMap<>();
    private final Set<String> created = new HashSet<>();
    private boolean finished;

    HandlerBeans(ConfigurableApplicationContext context) {
        this.context = context;
        beans = context.getBeanFactory();
    }

    @Override
    public Object postProcessBeforeInitialization(Object bean, String name) {
        inspect(name, bean);
        return bean;
    }

    /** The product of a {@link FactoryBean} passes only this method. */
    @Override
    public Object postProcessAfterInitialization(Object bean, String name) {
        inspect(name, bean);
        return bean;
    }

    /** Returns the methods, the hidden ones last. A bean that reveals further methods later is a problem. */
    List<Found> find() {
        Map<String, @Nullable Class<?>> declared = new LinkedHashMap<>();
        List<String> names = new ArrayList<>();
        beans.getBeanNamesIterator().forEachRemaining(names::add);
        for (String name : names) {
            if (!beans.containsBeanDefinition(name)
                    || !beans.getBeanDefinition(name).isAbstract()) {
                declare(name, declared);
            }
        }
        HandlerScan scan = new HandlerScan(context);
        declared.forEach((name, type) -> {
            if (!isCreated(name)) {
                createIfHandler(name, scan.candidates(name, type));
            }
        });
        return collect(declared);
    }

    private void declare(String name, Map<String, @Nullable Class<?>> declared) {
        try {
            Object singleton = beans.getSingleton(name);
            if (singleton != null) {
                inspect(name, singleton);
            }
            Class<?> type = AutoProxyUtils.determineTargetClass(beans, name);
            declared.put(name, type == null ? null : ClassUtils.getUserClass(type));
            offer(name, type);
            if (beans.isFactoryBean(name)) {
                offer(BeanFactory.FACTORY_BEAN_PREFIX + name, beans.getType(BeanFactory.FACTORY_BEAN_PREFIX + name));
            }
        } catch (RuntimeException | LinkageError e) {
            // The class of a lazy bean may be absent.
            LOG.debug("The type of the bean {} is unknown", name, e);
        }
    }

    /** A class that some bean has already cannot be a reason to create another. */
    private void createIfHandler(String name, List<Class<?>> candidates) {
        Class<?> candidate =
                candidates.stream().filter(type -> !isFound(type)).findFirst().orElse(null);
        if (candidate == null) {
            return;
        }
        try {
            beans.getBean(name);
        } catch (RuntimeException | LinkageError e) {
            // The bean may have another class, and the application may never use it.
            LOG.warn(
                    "The bean {} cannot be created; if it is a {}, its handlers take no jobs: {}",
                    name,
                    candidate.getName(),
                    NestedExceptionUtils.getMostSpecificCause(e).toString());
        }
    }

    private synchronized List<Found> collect(Map<String, @Nullable Class<?>> declared) {
        finished = true;
        List<Found> found = new ArrayList<>();
        types.forEach((name, type) -> methods.get(type)
                .forEach(method -> found.add(new Found(name, type, method, type != declared.get(name)))));
        found.sort(Comparator.comparing(Found::hidden));
        // A proxy and its target can both be beans.
        Map<Class<?>, String> owners = new HashMap<>();
        found.forEach(one -> owners.putIfAbsent(one.type(), one.beanName()));
        found.removeIf(one -> one.hidden() && !one.beanName().equals(owners.get(one.type())));
        return found;
    }

    private void inspect(String name, Object bean) {
        String key = bean instanceof FactoryBean ? BeanFactory.FACTORY_BEAN_PREFIX + name : name;
        try {
            // Inner beans and the objects of tests are initialized too, but cannot be looked up.
            if (name != null && beans.containsLocalBean(name)) {
                markCreated(key);
                offer(key, AopProxyUtils.ultimateTargetClass(bean));
            }
        } catch (RuntimeException | LinkageError e) {
            LOG.debug("The class of the bean {} is unknown", name, e);
        }
    }

    /** Keeps the class of a bean that has the most methods, and among those the most specific one. */
    private void offer(String name, @Nullable Class<?> given) {
        Class<?> type = given == null ? Object.class : ClassUtils.getUserClass(given);
        int count = methods.computeIfAbsent(type, same -> annotatedMethods(name, type))
                .size();
        if (count == 0) {
            return;
        }
        // A scoped target is called through its proxy, which is a bean of its own.
        String key = ScopedProxyUtils.isScopedTarget(name) ? ScopedProxyUtils.getOriginalBeanName(name) : name;
        synchronized (this) {
            Class<?> known = types.get(key);
            boolean hasMore = known == null || count > methods.get(known).size();
            if (!finished && (hasMore || known.isAssignableFrom(type))) {
                types.put(key, type);
            } else if (hasMore && !isFound(type)) {
                problems.add(
                        ("The handlers of %s take no jobs, because the bean %s was created after the start; "
                                        + "make it a singleton, and declare it with its own class")
                                .formatted(type.getName(), key),
                        null);
            }
        }
    }

    private Set<Method> annotatedMethods(String name, Class<?> type) {
        ReflectionUtils.MethodFilter filter =
                method -> AnnotatedElementUtils.hasAnnotation(method, TriggerHandler.class)
                        || AnnotatedElementUtils.hasAnnotation(method, Recurring.class);
        try {
            return MethodIntrospector.selectMethods(type, filter);
        } catch (RuntimeException | LinkageError e) {
            // Libraries have beans whose methods mention classes of optional dependencies.
            if (HandlerScan.hasHandlers(type)) {
                problems.add(
                        "The handlers of the bean %s take no jobs, because the methods of %s cannot be inspected: %s"
                                .formatted(name, type.getName(), NestedExceptionUtils.getMostSpecificCause(e)),
                        e);
            }
            return Set.of();
        }
    }

    private synchronized void markCreated(String name) {
        created.add(name);
    }

    private synchronized boolean isCreated(String name) {
        return created.contains(name);
    }

    private synchronized boolean isFound(Class<?> type) {
        return types.values().stream().anyMatch(type::isAssignableFrom);
    }
}
