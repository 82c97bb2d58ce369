package io.bosingak.spring;

import java.util.HashMap;
import java.util.Map;
import org.springframework.boot.context.event.ApplicationEnvironmentPreparedEvent;
import org.springframework.context.ApplicationListener;
import org.springframework.core.Ordered;
import org.springframework.core.env.MutablePropertySources;
import org.springframework.core.env.StandardEnvironment;
import org.springframework.core.env.SystemEnvironmentPropertySource;

/**
 * Removes the empty BOSINGAK_ variables from Spring's environment. A deployment's template often sets a variable that
 * has no value, and Spring would let it override the application's property.
 */
final class EmptyVariables implements ApplicationListener<ApplicationEnvironmentPreparedEvent>, Ordered {
    @Override
    public void onApplicationEvent(ApplicationEnvironmentPreparedEvent event) {
        MutablePropertySources sources = event.getEnvironment().getPropertySources();
        String name = StandardEnvironment.SYSTEM_ENVIRONMENT_PROPERTY_SOURCE_NAME;
        if (sources.get(name) instanceof SystemEnvironmentPropertySource source) {
            Map<String, Object> variables = new HashMap<>(source.getSource());
            if (variables.entrySet().removeIf(EmptyVariables::isEmptySetting)) {
                sources.replace(name, new SystemEnvironmentPropertySource(name, variables));
            }
        }
    }

    /** Precedes Spring Boot's own processing of the variables. */
    @Override
    public int getOrder() {
        return HIGHEST_PRECEDENCE;
    }

    private static boolean isEmptySetting(Map.Entry<String, Object> variable) {
        return variable.getKey().startsWith("BOSINGAK_")
                && String.valueOf(variable.getValue()).isBlank();
    }
}
