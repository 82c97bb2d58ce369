package io.bosingak.spring.jdbc;

import java.util.List;
import org.springframework.boot.context.properties.ConfigurationProperties;
import org.springframework.boot.context.properties.bind.ConstructorBinding;
import org.springframework.boot.context.properties.bind.DefaultValue;

/**
 * The properties under {@code bosingak.jdbc}.
 *
 * @param initializeSchema Whether to create the missing tables of the outbox and the inbox at startup, after Flyway or
 *     Liquibase.
 * @param targets Lookup keys of the shards or tenants of a routing DataSource, without replicas. An asterisk matches
 *     any text, and "default" names the default target.
 */
@ConfigurationProperties("bosingak.jdbc")
public record JdbcProperties(@DefaultValue("false") boolean initializeSchema, @DefaultValue List<String> targets) {
    /** Copies the list. */
    @ConstructorBinding
    public JdbcProperties {
        targets = List.copyOf(targets);
    }

    /** Creates the properties of a DataSource without shards or tenants. */
    public JdbcProperties(boolean initializeSchema) {
        this(initializeSchema, List.of());
    }
}
