package io.bosingak.spring;

import io.bosingak.Bosingak;
import io.bosingak.CallInterceptor;
import io.bosingak.PayloadCodec;
import io.bosingak.error.ConfigurationException;
import io.micrometer.observation.ObservationRegistry;
import java.nio.file.Path;
import org.jspecify.annotations.Nullable;
import org.springframework.beans.factory.NoUniqueBeanDefinitionException;
import org.springframework.beans.factory.ObjectProvider;
import org.springframework.boot.autoconfigure.AutoConfiguration;
import org.springframework.boot.autoconfigure.condition.ConditionalOnBooleanProperty;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.boot.context.properties.EnableConfigurationProperties;
import org.springframework.context.ApplicationContext;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Import;
import org.springframework.core.env.Environment;
import org.springframework.util.StringUtils;

/** Provides the {@link Bosingak} client, its {@link PayloadCodec} and the {@link BosingakWorker}. */
@AutoConfiguration
@EnableConfigurationProperties(BosingakProperties.class)
@Import({HealthConfiguration.class, TracingConfiguration.class})
public final class BosingakAutoConfiguration {
    BosingakAutoConfiguration(Environment environment) {
        UnknownProperties.warn(environment);
    }

    @Bean
    @ConditionalOnMissingBean
    @Nullable
    PayloadCodec bosingakPayloadCodec(ApplicationContext context) {
        return JacksonCodecs.select(context, context.getClassLoader());
    }

    @Bean
    Observations bosingakObservations(ObjectProvider<ObservationRegistry> registry) {
        return new Observations(registry);
    }

    @Bean
    @ConditionalOnMissingBean
    Bosingak bosingak(
            BosingakProperties properties,
            ObjectProvider<PayloadCodec> codec,
            ObjectProvider<CallInterceptor> interceptors,
            ObjectProvider<Traceparents> traceparents) {
        Bosingak.Builder client =
                client(properties, properties.access(), properties.apiKey()).codec(codec(codec));
        interceptors.orderedStream().forEach(client::interceptor);
        traceparents.ifAvailable(source -> client.traceparent(source::current));
        return client.build();
    }

    @Bean
    @ConditionalOnBooleanProperty(name = "bosingak.worker.enabled", matchIfMissing = true)
    static HandlerBeans bosingakHandlerBeans(ConfigurableApplicationContext context) {
        return new HandlerBeans(context);
    }

    @Bean
    @ConditionalOnBooleanProperty(name = "bosingak.worker.enabled", matchIfMissing = true)
    BosingakWorker bosingakWorker(
            ConfigurableApplicationContext context,
            BosingakProperties properties,
            HandlerBeans beans,
            ObjectProvider<Bosingak> client,
            ObjectProvider<PayloadCodec> codec) {
        Bosingak application;
        try {
            application = client.getObject();
        } catch (NoUniqueBeanDefinitionException e) {
            return new BosingakWorker(context, properties, beans, null);
        }
        String access = text(properties.worker().access());
        String apiKey = text(properties.worker().apiKey());
        // A key has one role, so the worker may need a client of its own. It never inherits the other key.
        Bosingak workerClient = access == null && apiKey == null
                ? application
                : client(properties, access == null ? properties.access() : access, apiKey)
                        .namespace(application.namespace())
                        .codec(codec(codec))
                        .build();
        return new BosingakWorker(context, properties, beans, new BosingakWorker.Clients(application, workerClient));
    }

    /** With the worker itself as a parameter, Spring would stop this bean first, regardless of their phases. */
    @Bean
    @ConditionalOnBooleanProperty(name = "bosingak.worker.enabled", matchIfMissing = true)
    DrainLimit bosingakDrainLimit(ObjectProvider<BosingakWorker> worker) {
        return new DrainLimit(worker.getObject());
    }

    private static @Nullable PayloadCodec codec(ObjectProvider<PayloadCodec> beans) {
        try {
            return beans.getIfAvailable();
        } catch (NoUniqueBeanDefinitionException e) {
            return new DeferredCodec(() -> {
                throw new ConfigurationException("there are several PayloadCodec beans; make one of them @Primary");
            });
        }
    }

    private static Bosingak.Builder client(
            BosingakProperties properties, @Nullable String access, @Nullable String apiKey) {
        // A test's context gets its node's address. A cached context of other tests must not take that node's jobs.
        return Bosingak.builder()
                .ignoreTestNodes()
                .addresses(text(String.join(",", properties.addresses())))
                .access(StringUtils.hasText(access) ? Path.of(access) : null)
                .apiKey(text(apiKey))
                .namespace(text(properties.namespace()))
                .timeout(properties.timeout());
    }

    /** A profile can unset a property only by making it empty. */
    private static @Nullable String text(@Nullable String property) {
        return StringUtils.hasText(property) ? property : null;
    }
}
