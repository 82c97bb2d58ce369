package io.bosingak.spring;

import static java.nio.charset.StandardCharsets.ISO_8859_1;
import static org.assertj.core.api.Assertions.assertThat;

import io.bosingak.test.Recorder;
import java.lang.invoke.MethodHandles;
import java.time.Clock;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.springframework.core.io.ClassPathResource;

/** Kotlin gives a method that takes a value class a name that is not valid in Java, so this test edits a class file. */
@Tag("boot3")
class ValueClassTest {
    static String received;

    public static class Template {
        public void nameOfSameSize(String user) {
            received = user;
        }
    }

    @ParameterizedTest
    @CsvSource({
        "remind-aB_3x-Q, \"kim\", kim",
        "go-aB_3x-Q$app, \"kim\", kim",
        "remind-aB_3x-Q, kim, kim",
        "remindAUserNow, \"kim\", \"kim\""
    })
    void onlyAValueClassIsReadFromAJsonString(String name, String payload, String expected) throws Exception {
        byte[] classFile = new ClassPathResource("ValueClassTest$Template.class", getClass())
                .getContentAsString(ISO_8859_1)
                .replace("nameOfSameSize", name)
                .getBytes(ISO_8859_1);
        Class<?> type =
                MethodHandles.lookup().defineHiddenClass(classFile, true).lookupClass();
        new HandlerMethod(type.getConstructor().newInstance(), type, type.getMethod(name, String.class), 1)
                .handle(new Recorder(Clock.systemUTC()).delivery("remind", "id", payload));
        assertThat(received).isEqualTo(expected);
    }
}
