package io.bosingak.spring.outbox;

import static org.assertj.core.api.Assertions.assertThat;

import io.bosingak.Command;
import io.bosingak.error.Problem;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;

class VerdictTest {
    @ParameterizedTest
    @CsvSource({"restart, TOO_EARLY", "replace, TOO_EARLY", "same, PARK"})
    void onlyAReplacementWaitsForAFiredTrigger(String ifExists, Verdict expected) {
        String body = "{\"ifExists\":\"" + ifExists + "\"}";
        Command schedule = new Command(Command.Operation.SCHEDULE, "default", "id", "id", body);
        Problem fired = Problem.of(409, "ALREADY_FIRED", "already fired");
        assertThat(Verdict.of(new Command.Result(schedule, null, null, fired.toException())))
                .isEqualTo(expected);
    }
}
