package io.bosingak.spring.outbox;

import static io.bosingak.spring.outbox.Deployment.LATER;
import static java.nio.charset.StandardCharsets.UTF_8;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;
import static org.assertj.core.api.Assertions.catchThrowable;
import static org.springframework.transaction.TransactionDefinition.PROPAGATION_NESTED;
import static org.springframework.transaction.TransactionDefinition.PROPAGATION_REQUIRES_NEW;

import java.util.List;
import javax.sql.DataSource;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.EnumSource;
import org.springframework.dao.TransientDataAccessException;
import org.springframework.jdbc.BadSqlGrammarException;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.transaction.TransactionException;
import org.springframework.transaction.UnexpectedRollbackException;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.transaction.support.TransactionTemplate;

/** Calls under savepoints. No relay runs, so the table shows the committed calls in their order. */
@Tag("boot3")
class NestedTransactionTest {
    private Deployment deployment;
    private Instance instance;
    private JdbcTemplate joined;

    @ParameterizedTest
    @EnumSource
    void savepointsKeepCallsAtomicAndInOrderAndBlockNoOtherWriter(DatabaseServer server) throws Exception {
        try (Deployment started = new Deployment(server)) {
            deployment = started.set("bosingak.outbox.relay", "false");
            if (server == DatabaseServer.MYSQL) {
                deployment.set("spring.datasource.hikari.connection-init-sql", "SET innodb_lock_wait_timeout = 1");
            }
            startInstance();

            checkOtherWriters();
            checkLevels();
            checkUnfinishedTransactions();
            if (server == DatabaseServer.MYSQL && !DatabaseServer.isMariaDb()) {
                checkLostSavepoint();
                checkFailedInsert();
                assertOwnSavepointRollsBack(this::commitOpenWithOwnSavepoint);
                // An instance stops buffering after the first such failure.
                startInstance();
                assertOwnSavepointRollsBack(this::commitWithOwnSavepoint);
            }
            commitWithOwnSavepoint();
            assertThat(takeRows()).containsExactly("kept");
            assertThat(TransactionSynchronizationManager.getResourceMap()).isEmpty();
        }
    }

    private void startInstance() {
        instance = deployment.start();
        joined = new JdbcTemplate(instance.bean(DataSource.class));
    }

    private void checkOtherWriters() {
        instance.commit(outbox -> {
            call("before");
            rollBackNested(() -> call("undone"));
            separate(() -> call("other"));
            nested(() -> {
                call("nested");
                rollBackNested(() -> call("undone"));
                separate(() -> call("other"));
            });
        });
        assertThat(takeRows()).containsExactlyInAnyOrder("before", "other", "nested", "other");
    }

    private void checkLevels() {
        instance.commit(outbox -> {
            call("1");
            nested(() -> {
                call("2");
                rollBackNested(() -> {
                    call("undone");
                    nested(() -> call("undone"));
                });
                nested(() -> call("3"));
                // A savepoint of the application's own does no harm if it is only released.
                joined.execute("SAVEPOINT own");
                call("4");
                joined.execute("RELEASE SAVEPOINT own");
            });
            call("5");
            joined.execute("SAVEPOINT own");
            nested(() -> call("undone"));
            joined.execute("ROLLBACK TO SAVEPOINT own");
            rollBackNested(() -> {
                call("undone");
                nested(() -> call("undone"));
            });
            nested(() -> call("6"));
        });
        assertThat(takeRows()).containsExactly("1", "2", "3", "4", "5", "6");

        instance.transaction.executeWithoutResult(status -> {
            nested(() -> call("undone"));
            rollBackNested(() -> separate(() -> call("separate")));
            status.setRollbackOnly();
        });
        assertThat(takeRows()).containsExactly("separate");
    }

    private void checkUnfinishedTransactions() {
        for (boolean commits : List.of(false, true)) {
            instance.transaction.executeWithoutResult(status -> {
                instance.transaction.getTransactionManager().getTransaction(template(PROPAGATION_NESTED));
                call("commits-" + commits);
                if (!commits) {
                    status.setRollbackOnly();
                }
            });
        }
        assertThat(takeRows()).containsExactly("commits-true");
    }

    /** A deadlock also rolls back the whole transaction, and the application may catch its error. */
    private void checkLostSavepoint() {
        assertOuterRollsBack(TransactionException.class, () -> {
            call("undone");
            joined.execute("ROLLBACK");
        });
        assertThat(takeRows()).isEmpty();
    }

    private void checkFailedInsert() {
        deployment.jdbc.execute("RENAME TABLE bosingak_outbox TO away");
        assertOuterRollsBack(BadSqlGrammarException.class, () -> call("failed"));
        deployment.jdbc.execute("RENAME TABLE away TO bosingak_outbox");
    }

    private void assertOuterRollsBack(Class<?> error, Runnable work) {
        assertThatThrownBy(() -> instance.commit(
                        outbox -> assertThatThrownBy(() -> nested(work)).isInstanceOf(error)))
                .isInstanceOf(UnexpectedRollbackException.class);
    }

    private void assertOwnSavepointRollsBack(Runnable transaction) {
        Throwable failure = catchThrowable(transaction::run);
        assertThat(takeRows()).isEmpty();
        assertThat(failure)
                .isInstanceOf(TransientDataAccessException.class)
                .hasMessageContaining("savepoint of its own");
    }

    private void commitWithOwnSavepoint() {
        instance.commit(outbox -> nested(this::callAroundOwnSavepoint));
    }

    /** The NESTED transaction stays open, so its calls are inserted during the commit of the outer one. */
    private void commitOpenWithOwnSavepoint() {
        instance.commit(outbox -> {
            call("outer");
            instance.transaction.getTransactionManager().getTransaction(template(PROPAGATION_NESTED));
            callAroundOwnSavepoint();
        });
    }

    private void callAroundOwnSavepoint() {
        call("kept");
        joined.execute("SAVEPOINT own");
        call("undone");
        joined.execute("ROLLBACK TO SAVEPOINT own");
    }

    private void call(String id) {
        instance.outbox.scheduleOrReplace("remind", id).at(LATER).send();
    }

    private void nested(Runnable work) {
        template(PROPAGATION_NESTED).executeWithoutResult(status -> work.run());
    }

    private void rollBackNested(Runnable work) {
        template(PROPAGATION_NESTED).executeWithoutResult(status -> {
            work.run();
            status.setRollbackOnly();
        });
    }

    private void separate(Runnable work) {
        template(PROPAGATION_REQUIRES_NEW).executeWithoutResult(status -> work.run());
    }

    private TransactionTemplate template(int propagation) {
        TransactionTemplate template = new TransactionTemplate(instance.transaction.getTransactionManager());
        template.setPropagationBehavior(propagation);
        return template;
    }

    private List<String> takeRows() {
        List<String> ids = deployment.jdbc.query(
                "SELECT trigger_id FROM bosingak_outbox ORDER BY seq", (row, n) -> new String(row.getBytes(1), UTF_8));
        deployment.jdbc.update("DELETE FROM bosingak_outbox");
        return ids;
    }
}
