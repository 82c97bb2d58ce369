package io.bosingak.test;

import io.bosingak.Bosingak;
import io.bosingak.internal.TestNodes;
import java.time.Clock;
import java.util.Optional;
import java.util.ServiceLoader;
import java.util.Set;
import java.util.function.Function;
import org.jspecify.annotations.Nullable;
import org.junit.jupiter.api.extension.AfterAllCallback;
import org.junit.jupiter.api.extension.BeforeAllCallback;
import org.junit.jupiter.api.extension.BeforeEachCallback;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.jupiter.api.extension.ParameterContext;
import org.junit.jupiter.api.extension.ParameterResolver;
import org.junit.platform.commons.support.AnnotationSupport;

/** Resolves the parameters of a {@link BosingakTest}. A nested class shares the cluster, unless it sets a start. */
final class BosingakExtension implements ParameterResolver, BeforeAllCallback, BeforeEachCallback, AfterAllCallback {
    private static final Set<Class<?>> TYPES = Set.of(Bosingak.class, TestTime.class, Clock.class, DevCluster.class);
    private static final ExtensionContext.Namespace STORE = ExtensionContext.Namespace.create(BosingakExtension.class);

    /** The cluster of one test class, which starts on first use. */
    private static final class Holder {
        final String owner;
        final String start;

        @Nullable
        DevCluster cluster;

        Holder(String owner, String start) {
            this.owner = owner;
            this.start = start;
            StartTime.parse(start);
        }

        synchronized DevCluster get() {
            if (cluster == null) {
                cluster = DevCluster.startForTest(start);
                cluster.setZone(Set.of());
            }
            return cluster;
        }
    }

    @Override
    public void beforeAll(ExtensionContext context) {
        holder(context);
    }

    /** The application may build a client of its own, and the cached contexts of other tests keep their nodes. */
    @Override
    public void beforeEach(ExtensionContext context) {
        TestNodes.makeCurrent(cluster(context).client().transport());
    }

    @Override
    public void afterAll(ExtensionContext context) {
        Holder holder = context.getStore(STORE).get(Holder.class, Holder.class);
        if (holder != null && holder.owner.equals(context.getUniqueId()) && holder.cluster != null) {
            holder.cluster.close();
        }
    }

    @Override
    public boolean supportsParameter(ParameterContext parameter, ExtensionContext context) {
        // An annotation such as @Autowired means that another extension resolves the parameter.
        return TYPES.contains(parameter.getParameter().getType())
                && parameter.getParameter().getAnnotations().length == 0;
    }

    @Override
    public Object resolveParameter(ParameterContext parameter, ExtensionContext context) {
        Class<?> type = parameter.getParameter().getType();
        if (type == Bosingak.class) {
            return find(source -> source.client(context))
                    .orElseGet(() -> cluster(context).client());
        }
        return type == DevCluster.class ? cluster(context) : cluster(context).time();
    }

    private static DevCluster cluster(ExtensionContext context) {
        return find(source -> source.cluster(context))
                .orElseGet(() -> holder(context).get());
    }

    private static <T> Optional<T> find(Function<ClusterSource, Optional<T>> question) {
        return ServiceLoader.load(ClusterSource.class).stream()
                .flatMap(source -> question.apply(source.get()).stream())
                .findFirst();
    }

    private static Holder holder(ExtensionContext context) {
        ExtensionContext.Store store = context.getStore(STORE);
        String start = AnnotationSupport.findAnnotation(context.getTestClass(), BosingakTest.class)
                .map(BosingakTest::start)
                .orElse("");
        Holder holder = store.get(Holder.class, Holder.class);
        if (holder == null || !(start.isEmpty() || start.equals(holder.start))) {
            holder = new Holder(context.getUniqueId(), start);
            store.put(Holder.class, holder);
        }
        return holder;
    }
}
