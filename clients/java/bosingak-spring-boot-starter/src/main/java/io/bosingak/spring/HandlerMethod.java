package io.bosingak.spring;

import io.bosingak.worker.Delivery;
import io.bosingak.worker.Handler;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Method;
import java.lang.reflect.Modifier;
import java.lang.reflect.Type;
import java.util.Arrays;
import java.util.List;
import java.util.Optional;
import java.util.regex.Pattern;
import org.springframework.aop.support.AopUtils;
import org.springframework.core.GenericTypeResolver;
import org.springframework.core.annotation.AnnotatedElementUtils;
import org.springframework.scheduling.annotation.Async;
import org.springframework.transaction.TransactionSystemException;
import org.springframework.util.Assert;
import org.springframework.util.ClassUtils;
import org.springframework.util.ReflectionUtils;

/** Calls an annotated method through its bean's proxy, so that advice such as {@code @Transactional} applies. */
final class HandlerMethod implements Handler {
    private static final boolean HAS_TRANSACTIONS = ClassUtils.isPresent(
            "org.springframework.transaction.TransactionSystemException", HandlerMethod.class.getClassLoader());
    // Kotlin compiles a parameter of a value class to its underlying type, and adds a hash to the method's name.
    private static final Pattern TAKES_VALUE_CLASS = Pattern.compile(".+-[\\w-]{7}(\\$.+)?");

    private final Object bean;
    private final Method method;
    private final List<Type> parameters;

    HandlerMethod(Object bean, Class<?> type, Method declared, int payloadsMax) {
        // The trigger completes when the call returns, so the work must be done by then.
        Assert.isTrue(
                declared.getReturnType() == void.class,
                "the method must return void; futures, reactive types and suspend functions are not supported");
        Assert.isTrue(
                !AnnotatedElementUtils.hasAnnotation(declared, Async.class)
                        && !AnnotatedElementUtils.hasAnnotation(type, Async.class),
                "the method must not be @Async");
        // On a proxy, a final method would skip the advice and see null in every field.
        Assert.isTrue(
                !(AopUtils.isCglibProxy(bean) && Modifier.isFinal(declared.getModifiers())),
                "the method must not be final, because its bean has a proxy");
        parameters = Arrays.stream(declared.getGenericParameterTypes())
                .map(parameter -> GenericTypeResolver.resolveType(parameter, type))
                .toList();
        long deliveries = parameters.stream().filter(Delivery.class::equals).count();
        Assert.isTrue(
                deliveries <= 1 && parameters.size() - deliveries <= payloadsMax,
                "the method may take only " + (payloadsMax == 0 ? "a Delivery" : "one payload and one Delivery"));
        this.bean = bean;
        method = AopUtils.selectInvocableMethod(declared, bean.getClass());
        ReflectionUtils.makeAccessible(method);
    }

    Optional<Type> payload() {
        return parameters.stream().filter(type -> type != Delivery.class).findFirst();
    }

    @Override
    public void handle(Delivery delivery) throws Exception {
        Object[] arguments = parameters.stream()
                .map(type -> type == Delivery.class ? delivery : read(delivery, type))
                .toArray();
        try {
            method.invoke(bean, arguments);
        } catch (InvocationTargetException e) {
            ReflectionUtils.rethrowException(
                    HAS_TRANSACTIONS ? Transactions.unwrap(e.getTargetException()) : e.getTargetException());
        }
    }

    private Object read(Delivery delivery, Type type) {
        // The codec writes a value class around a string as JSON, but a plain string is stored as it is.
        boolean isJsonString = type == String.class
                && TAKES_VALUE_CLASS.matcher(method.getName()).matches()
                && delivery.payloadText().startsWith("\"");
        return isJsonString ? delivery.payload(CharSequence.class).toString() : delivery.payload(type);
    }

    /** Keeps the optional spring-tx out of the outer class. */
    private static final class Transactions {
        /** A failed rollback replaces the handler's exception, and does not keep it as its cause. */
        static Throwable unwrap(Throwable error) {
            if (error instanceof TransactionSystemException rollback && rollback.getApplicationException() != null) {
                return rollback.getApplicationException();
            }
            return error;
        }
    }
}
