package io.bosingak.spring.inbox;

import io.bosingak.spring.Deduplicator;
import io.bosingak.spring.jdbc.Database;
import io.bosingak.worker.Delivery;
import io.bosingak.worker.Handler;
import java.lang.reflect.Method;
import java.time.Duration;
import org.springframework.beans.factory.BeanFactory;
import org.springframework.util.ClassUtils;

/** Inserts a delivery's key into {@code bosingak_inbox} and calls its handler, in one transaction. */
final class Inbox implements Deduplicator, AutoCloseable {
    private final Database database;
    private final BeanFactory beans;
    private final InboxTable table;
    private final ConnectionLimit connections;

    Inbox(Database database, BeanFactory beans, Duration retention) {
        this.database = database;
        this.beans = beans;
        table = new InboxTable(database, retention);
        connections = new ConnectionLimit(database);
    }

    @Override
    public void runOnce(Delivery delivery, Handler handler) throws Exception {
        attempt(delivery, TransactionSettings.defaults(beans, "the inbox")).around(handler);
    }

    @Override
    public Deduplicator forMethod(Object bean, Class<?> type, Method method) {
        DeclaredTransaction declared = DeclaredTransaction.find(beans, bean, type, method);
        TransactionSettings settings = declared == null ? null : TransactionSettings.of(declared, database, beans);
        if (settings == null) {
            String name = ClassUtils.getQualifiedMethodName(method, type);
            TransactionSettings defaults = TransactionSettings.defaults(beans, name);
            if (declared == null) {
                IsolationWatcher.install(beans);
                TemplateWatcher.install(beans);
                RequiredIsolation isolation = new RequiredIsolation(database, defaults);
                return (delivery, handler) -> isolation.run(handler, required -> attempt(delivery, required));
            }
            return (delivery, handler) ->
                    attempt(delivery, defaults).withoutRepeats().around(handler);
        }
        if (declared.proxy() == null || declared.proxy().isFrozen()) {
            return (delivery, handler) -> attempt(delivery, settings).around(handler);
        }
        InboxAdvice advice = new InboxAdvice(declared);
        return (delivery, handler) -> advice.run(attempt(delivery, settings), handler);
    }

    @Override
    public void close() {
        table.close();
    }

    private Attempt attempt(Delivery delivery, TransactionSettings settings) {
        table.startPurging();
        return new Attempt(delivery, settings, table, connections);
    }
}
