package io.bosingak.tests;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import io.bosingak.Bosingak;
import io.bosingak.error.NotFoundException;
import io.bosingak.test.BosingakTest;
import io.bosingak.test.DevCluster;
import java.time.Duration;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.parallel.Isolated;

/** A client without an address, which the application has built before the test's node starts. */
@BosingakTest
@Isolated
class DefaultClientTest {
    private static final Bosingak APPLICATION =
            Bosingak.builder().namespace("default").build();

    @Test
    void itCallsTheNewestRunningNode(Bosingak ofTest) {
        try (DevCluster other = DevCluster.startVirtual()) {
            APPLICATION.schedule("mail", "during").after(Duration.ofHours(1)).send();
            assertEquals("during", other.client().get("during").id());
            assertThrows(NotFoundException.class, () -> ofTest.get("during"));
        }
        APPLICATION.schedule("mail", "after").after(Duration.ofHours(1)).send();
        assertEquals("after", ofTest.get("after").id());
    }
}
