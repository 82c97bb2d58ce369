package io.bosingak.spring;

import io.bosingak.Bosingak;
import io.bosingak.SeriesBuilder;
import io.bosingak.internal.Checks;
import io.bosingak.model.Series;
import io.bosingak.spring.HandlerBeans.Found;
import io.bosingak.worker.Handler;
import io.bosingak.worker.HandlerOptions;
import java.lang.annotation.Annotation;
import java.lang.reflect.Type;
import java.time.DayOfWeek;
import java.time.Duration;
import java.time.ZoneId;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.function.BiConsumer;
import java.util.function.Function;
import java.util.stream.Stream;
import org.jspecify.annotations.Nullable;
import org.springframework.beans.BeansException;
import org.springframework.boot.convert.DurationStyle;
import org.springframework.context.ApplicationContext;
import org.springframework.core.annotation.AnnotatedElementUtils;
import org.springframework.scheduling.support.CronExpression;
import org.springframework.util.Assert;

/** Checks the annotated methods, and turns them into routes, series and policies. Each error names its method. */
final class AnnotatedMethods {
    final Map<String, Route> routes = new LinkedHashMap<>();
    final List<ClusterSettings.Definition> series = new ArrayList<>();
    final List<String> disabledSeries = new ArrayList<>();
    final List<TopicPolicy> policies = new ArrayList<>();
    final List<TopicPolicy> emptyPolicies = new ArrayList<>();

    private final Map<String, Type> payloads = new HashMap<>();
    private final ApplicationContext context;
    private final BosingakWorker.Clients clients;
    private final HandlerProblems problems;

    AnnotatedMethods(ApplicationContext context, BosingakWorker.Clients clients, HandlerProblems problems) {
        this.context = context;
        this.clients = clients;
        this.problems = problems;
    }

    void add(Found found) {
        add(found, TriggerHandler.class, this::addHandler);
        add(found, Recurring.class, this::addRecurring);
    }

    void add(Route route) {
        Route other = routes.putIfAbsent(route.topic(), route);
        if (other != null) {
            throw new IllegalStateException("The topic %s has two handlers: %s, and %s"
                    .formatted(route.topic(), other.origin(), route.origin()));
        }
    }

    /** Call it as late as possible: a mapper remembers how it has read a type, and a runner may still configure it. */
    void removeUnreadable() {
        payloads.forEach((topic, type) -> {
            RuntimeException failure = PayloadCheck.failure(clients.worker(), type);
            if (failure != null) {
                String origin = routes.remove(topic).origin();
                problems.add(
                        "@TriggerHandler " + origin + " takes no jobs: " + failure.getMessage(), failure.getCause());
            }
        });
    }

    private <A extends Annotation> void add(Found found, Class<A> kind, BiConsumer<Found, A> add) {
        A annotation = AnnotatedElementUtils.findMergedAnnotation(found.method(), kind);
        if (annotation == null) {
            return;
        }
        String subject = "@" + kind.getSimpleName() + " " + found.origin();
        try {
            add.accept(found, annotation);
        } catch (RuntimeException e) {
            if (!found.hidden()) {
                throw new IllegalStateException(subject + ": " + e.getMessage(), e);
            }
            String reason = e instanceof BeansException ? "a bean cannot be created" : e.getMessage();
            problems.add(subject + " takes no jobs: " + reason, e);
        }
    }

    private void addHandler(Found found, TriggerHandler annotation) {
        String topic = resolve(annotation.topic());
        HandlerOptions options = options(annotation.concurrency(), annotation.timeout());
        RetrySettings retry =
                retry(annotation.maxAttempts(), annotation.backoff(), annotation.multiplier(), annotation.maxBackoff());
        HandlerMethod method = method(found, 1);
        Handler handler = annotation.deduplicate() ? deduplicated(found, method) : method;
        String application = ClusterSettings.application(context.getEnvironment());
        TopicPolicy policy = new TopicPolicy(clients.forTopics(), topic, application, found.origin(), retry, problems);
        if (retry.isEmpty()) {
            add(new Route(topic, found.origin(), options, handler));
            emptyPolicies.add(policy);
        } else {
            add(new Route(topic, found.origin(), options, policy.guard(handler)));
            policies.add(policy);
        }
        method.payload().ifPresent(type -> payloads.put(topic, type));
    }

    private void addRecurring(Found found, Recurring recurring) {
        String cron = resolve(recurring.cron());
        String every = resolve(recurring.every());
        String application = ClusterSettings.application(context.getEnvironment());
        if (cron.equals(Recurring.DISABLED) || every.equals(Recurring.DISABLED)) {
            disabledSeries.add(application + "." + context.getEnvironment().resolvePlaceholders(recurring.id()));
            return;
        }
        Assert.isTrue(cron.isEmpty() != every.isEmpty(), "expected exactly one of cron and every");
        Assert.hasText(application, "set spring.application.name, which is the prefix of the series and its topic");
        String name = resolve(recurring.id());
        Checks.require(!name.isEmpty(), "id", "a name", name);
        String id = application + "." + name;
        Bosingak client = clients.application();
        SeriesBuilder builder =
                client.series(id, id).label(ClusterSettings.LABEL, application).overlap(Series.Overlap.SKIP);
        if (every.isEmpty()) {
            // The server has the last word. This check also works while the cluster is down.
            parse("cron", cron, CronExpression::parse);
            builder.cron(cron, Series.CronDialect.SPRING);
        } else {
            Duration rate =
                    Checks.range("every", duration("every", every), Duration.ofSeconds(1), Duration.ofDays(366));
            Checks.require(rate.getNano() == 0, "every", "whole seconds", every);
            builder.every(rate);
        }
        boolean hasDaysOff = addDaysOff(builder, recurring, every.isEmpty());
        String zone = resolve(recurring.zone());
        if (every.isEmpty() || hasDaysOff) {
            String subject = every.isEmpty() ? "cron" : "the days off";
            Checks.require(!zone.isEmpty(), "zone", "the time zone of " + subject + ", such as Asia/Seoul", zone);
            builder.zone(parse("zone", zone, ZoneId::of));
        } else {
            Checks.require(zone.isEmpty(), "zone", "none, because it does not affect every", zone);
        }
        retry(recurring.maxAttempts(), recurring.backoff(), recurring.multiplier(), recurring.maxBackoff())
                .applyTo(builder);
        HandlerOptions options = options(recurring.concurrency(), recurring.timeout());
        Handler method = recurring.maxAttempts() == 1 ? unrepeatable(method(found, 0)) : method(found, 0);
        add(new Route(id, found.origin(), options, recurring.deduplicate() ? deduplicated(found, method) : method));
        series.add(new ClusterSettings.Definition(id, found, builder));
    }

    /** Returns whether the series has days off. */
    private boolean addDaysOff(SeriesBuilder builder, Recurring recurring, boolean canMove) {
        List<String> calendars =
                Stream.of(recurring.calendars()).flatMap(this::resolveList).toList();
        List<String> weekend = resolveList(recurring.weekend()).toList();
        boolean isNone = weekend.size() == 1 && weekend.get(0).equalsIgnoreCase("NONE");
        Series.DayOff policy = recurring.dayOff();
        boolean moves = policy == Series.DayOff.NEXT || policy == Series.DayOff.PREVIOUS;
        Checks.require(policy != Series.DayOff.UNRECOGNIZED, "dayOff", "SKIP, NEXT or PREVIOUS", policy);
        Checks.require(canMove || !moves, "dayOff", "SKIP, because only the occurrences of cron can move", policy);
        // The server rejects a policy without days off. Placeholders can leave one, as in a profile without holidays.
        if (calendars.isEmpty() && (isNone || (weekend.isEmpty() && !moves))) {
            boolean isWritten =
                    recurring.calendars().length > 0 || !recurring.weekend().isEmpty();
            Checks.require(
                    isWritten || policy == Series.DayOff.UNSPECIFIED,
                    "dayOff",
                    "calendars or a weekend with it",
                    policy);
            return false;
        }
        builder.calendars(calendars.toArray(String[]::new)).dayOff(policy);
        if (isNone) {
            builder.weekend();
        } else if (!weekend.isEmpty()) {
            builder.weekend(weekend.stream().map(AnnotatedMethods::weekday).toArray(DayOfWeek[]::new));
        }
        return true;
    }

    private HandlerMethod method(Found found, int payloadsMax) {
        Assert.isTrue(context.isSingleton(found.beanName()), "the bean must be a singleton, or have a scoped proxy");
        return new HandlerMethod(context.getBean(found.beanName()), found.type(), found.method(), payloadsMax);
    }

    private static Handler unrepeatable(Handler method) {
        return delivery -> {
            delivery.failIfStopped();
            method.handle(delivery);
        };
    }

    private Handler deduplicated(Found found, Handler method) {
        Deduplicator inbox = context.getBeanProvider(Deduplicator.class).getIfAvailable();
        Assert.state(
                inbox != null,
                "deduplicate = true needs the inbox: add spring-boot-starter-jdbc and a DataSource, or a Deduplicator bean");
        Deduplicator once = inbox.forMethod(context.getBean(found.beanName()), found.type(), found.method());
        return delivery -> once.runOnce(delivery, method);
    }

    private HandlerOptions options(int concurrency, String timeout) {
        return new HandlerOptions(concurrency, optionalDuration("timeout", timeout));
    }

    private RetrySettings retry(int maxAttempts, String backoff, double multiplier, String maxBackoff) {
        return new RetrySettings(
                maxAttempts,
                optionalDuration("backoff", backoff),
                multiplier,
                optionalDuration("maxBackoff", maxBackoff));
    }

    private @Nullable Duration optionalDuration(String field, String given) {
        String text = resolve(given);
        return text.isEmpty() ? null : duration(field, text);
    }

    private Stream<String> resolveList(String text) {
        return Stream.of(resolve(text).split(",")).map(String::strip).filter(item -> !item.isEmpty());
    }

    private String resolve(String text) {
        return context.getEnvironment().resolveRequiredPlaceholders(text).strip();
    }

    private static DayOfWeek weekday(String name) {
        DayOfWeek found = Stream.of(DayOfWeek.values())
                .filter(day -> day.name().substring(0, 3).equalsIgnoreCase(name))
                .findFirst()
                .orElse(null);
        Checks.require(found != null, "weekend", "weekdays such as \"SAT,SUN\", or \"NONE\"", name);
        return found;
    }

    private static Duration duration(String field, String text) {
        Checks.require(!text.matches("[+-]?\\d+"), field, "a duration with a unit, such as \"10s\"", text);
        return parse(field, text, DurationStyle::detectAndParse);
    }

    private static <T> T parse(String field, String text, Function<String, T> parser) {
        try {
            return parser.apply(text);
        } catch (RuntimeException e) {
            throw new IllegalArgumentException(field + ": " + e.getMessage(), e);
        }
    }
}
