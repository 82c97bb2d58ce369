package io.bosingak.spring;

import io.bosingak.Bosingak;
import io.bosingak.worker.HandlerInterceptor;
import io.bosingak.worker.Worker;
import java.util.List;
import org.jspecify.annotations.Nullable;
import org.springframework.beans.factory.DisposableBean;
import org.springframework.beans.factory.SmartInitializingSingleton;
import org.springframework.boot.context.event.ApplicationReadyEvent;
import org.springframework.context.ApplicationListener;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.SmartLifecycle;
import org.springframework.util.Assert;
import org.springframework.util.ClassUtils;

/** Runs the application's handlers, from the time that it is ready until it begins to shut down. */
public final class BosingakWorker
        implements SmartInitializingSingleton,
                SmartLifecycle,
                ApplicationListener<ApplicationReadyEvent>,
                DisposableBean {
    /** The phase of the web server's graceful shutdown, so that requests and handlers finish at the same time. */
    public static final int PHASE = SmartLifecycle.DEFAULT_PHASE - 1024;

    /** The application's client, and that of the worker. They differ if the worker has its own key. */
    record Clients(Bosingak application, Bosingak worker) {
        /** An application with only the worker's access file has a client that points to no cluster. */
        Bosingak forTopics() {
            return hasDefaultAddress(application) && !hasDefaultAddress(worker) ? worker : application;
        }

        private static boolean hasDefaultAddress(Bosingak client) {
            return client.transport().address(0).equals("http://127.0.0.1:7300");
        }
    }

    private static final String NO_CLIENT = "there are several Bosingak beans; make one of them @Primary";

    private final ConfigurableApplicationContext context;
    private final BosingakProperties properties;
    private final HandlerBeans beans;
    // These three stay null if there are several clients and none is primary.
    private final @Nullable Clients clients;
    private @Nullable AnnotatedMethods methods;
    private volatile @Nullable ClusterSettings settings;
    private @Nullable KafkaForwarder forwarder;
    private volatile @Nullable Worker worker;
    private @Nullable FailureExit failureExit;
    private volatile boolean running;
    private boolean ready;

    BosingakWorker(
            ConfigurableApplicationContext context,
            BosingakProperties properties,
            HandlerBeans beans,
            @Nullable Clients clients) {
        this.context = context;
        this.properties = properties;
        this.beans = beans;
        this.clients = clients;
    }

    /** Returns the worker, or null if the application is not ready yet or has no handlers. */
    public @Nullable Worker worker() {
        return worker;
    }

    @Override
    public void afterSingletonsInstantiated() {
        List<HandlerBeans.Found> found = beans.find();
        if (clients == null) {
            Assert.state(properties.kafka().forward().isEmpty(), "bosingak.kafka.forward: " + NO_CLIENT);
            found.forEach(method -> beans.problems.add(method.origin() + " takes no jobs: " + NO_CLIENT, null));
            return;
        }
        methods = new AnnotatedMethods(context, clients, beans.problems);
        if (!properties.kafka().forward().isEmpty()) {
            Assert.state(
                    ClassUtils.isPresent(
                            "org.springframework.kafka.core.ProducerFactory",
                            getClass().getClassLoader()),
                    "bosingak.kafka.forward needs spring-boot-starter-kafka, or spring-kafka on Spring Boot 3.5");
            forwarder = new KafkaForwarder(context);
            forwarder.routes(properties.kafka()).forEach(methods::add);
        }
        found.forEach(methods::add);
        settings = new ClusterSettings(clients.application(), context.getEnvironment(), methods, beans.problems);
    }

    @Override
    public synchronized void start() {
        if (running) {
            return;
        }
        if (settings != null && !ready) {
            settings.storeOnFirstUse();
        }
        running = true;
        startPolling();
    }

    @Override
    public synchronized void onApplicationEvent(ApplicationReadyEvent event) {
        // The events of child contexts arrive here too.
        if (event.getApplicationContext() == context && !ready && methods != null) {
            ready = true;
            methods.removeUnreadable();
            startPolling();
        }
    }

    /** A context can be stopped and started again, as the cache of test contexts does. Each start has a new worker. */
    private void startPolling() {
        if (!running || !ready) {
            return;
        }
        settings.start();
        if (methods.routes.isEmpty()) {
            return;
        }
        Worker.Builder builder = Worker.builder(clients.worker())
                .concurrency(properties.worker().concurrency())
                .drainTimeout(properties.worker().shutdownTimeout())
                .prefetch(properties.worker().prefetch())
                .pollWait(properties.worker().pollWait())
                .virtualThreads(usesVirtualThreads())
                .interceptor(new ContextHolders(context.getClassLoader()));
        context.getBeanProvider(HandlerInterceptor.class).orderedStream().forEach(builder::interceptor);
        methods.routes.values().forEach(route -> builder.handler(route.topic(), route.options(), route.handler()));
        worker = builder.build().start();
        failureExit = new FailureExit(worker);
        failureExit.start();
    }

    /** Follows Spring Boot's own rule, whose class is in different packages in 3.5 and 4. */
    private boolean usesVirtualThreads() {
        return Runtime.version().feature() >= 21
                && context.getEnvironment().getProperty("spring.threads.virtual.enabled", Boolean.class, false);
    }

    @Override
    public void stop() {
        stopPolling().run();
    }

    @Override
    public void stop(Runnable callback) {
        Runnable awaitHandlers = stopPolling();
        Runnable finish = () -> {
            awaitHandlers.run();
            callback.run();
        };
        new Thread(finish, "bosingak-shutdown").start();
    }

    /** Returns the wait for the running handlers. */
    private synchronized Runnable stopPolling() {
        running = false;
        if (settings != null) {
            settings.stop();
        }
        if (worker == null) {
            return () -> {};
        }
        failureExit.interrupt();
        worker.stop();
        return worker::close;
    }

    @Override
    public boolean isRunning() {
        return running;
    }

    @Override
    public int getPhase() {
        return PHASE;
    }

    @Override
    public void destroy() {
        if (forwarder != null) {
            forwarder.close();
        }
    }

    /** Returns the errors of handlers that have not stopped the start. */
    List<String> problems() {
        return beans.problems.list();
    }

    @Nullable
    RuntimeException rejectedSeries() {
        return settings == null ? null : settings.rejection();
    }
}
