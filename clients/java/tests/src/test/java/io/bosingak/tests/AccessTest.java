package io.bosingak.tests;

import static io.bosingak.tests.Support.HOUR;
import static io.bosingak.tests.Support.assertContains;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import io.bosingak.Bosingak;
import io.bosingak.error.ConfigurationException;
import io.bosingak.error.UnauthenticatedException;
import io.bosingak.internal.Access;
import io.bosingak.internal.Transport;
import io.bosingak.test.DevCluster;
import io.bosingak.worker.Worker;
import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

class AccessTest {
    @TempDir
    Path folder;

    private Path file(String text) throws IOException {
        return Files.writeString(folder.resolve("test.access"), text);
    }

    @Test
    void aSecureClusterNeedsItsAuthorityAndAKey() throws IOException {
        try (DevCluster secure = DevCluster.start("--nodes", "1", "--secure")) {
            String text = Files.readString(secure.access());
            Path wide = Files.write(
                    folder.resolve("wide"),
                    ("\ufeff# 주석\n" + text).replace("\n", "\r\n").getBytes(StandardCharsets.UTF_16LE));
            assertEquals(0, Bosingak.builder().access(wide).build().listSeries().count());

            for (String saved : List.of(
                    text.replace("\n", "\r"),
                    text.replace(" = ", "\u00a0=\u3000\u200b"),
                    text.replace("addresses =", "\"addresses\" =").replace("api_key =", "'api_key' ="),
                    text.replace("https://", "https\\u003a\\U0000002f\\x2f"),
                    text.replaceFirst("api_key = \"(.*)\"", "api_key = '''\n$1'''")
                            .replace("\n", "\r\n"),
                    text.replaceFirst("api_key = \"(.)(.*)\"", "api_key = \"\"\"$1\\\\ \n  $2\"\"\""))) {
                assertNotEquals(text, saved);
                assertEquals(
                        0,
                        Bosingak.builder()
                                .access(file(saved))
                                .build()
                                .listSeries()
                                .count());
            }

            Bosingak untrusting = Bosingak.builder()
                    .addresses("https://" + secure.addresses().get(0))
                    .build();
            assertContains(
                    assertThrows(ConfigurationException.class, () -> untrusting.get("a"))
                            .getMessage(),
                    "is not trusted; use an access file with this cluster's CA");

            Worker worker = Worker.builder(secure.builder().apiKey("wrong.key").build())
                    .handler("t", job -> {})
                    .build();
            assertThrows(UnauthenticatedException.class, worker.start()::join);
            assertEquals(Worker.State.FAILED, worker.status().state());
        }
    }

    @Test
    void aWrongFileIsRejectedWithoutShowingItsSecrets() throws IOException {
        String start = "addresses = ['127.0.0.1:1'] # one node\n";
        Map<String, String> cases = Map.of(
                "api_key = 'hunter2'",
                "addresses: expected a list",
                "addresses = ['127.0.0.1:1'",
                "addresses: expected text",
                start + "addresses = ['127.0.0.1:2']",
                "once each",
                start + "api_key = \"hunter2\\Uffffffff\"",
                "api_key: expected",
                start + "id.hunter2",
                "line 2",
                start + "api_key = hunter2",
                "api_key: expected text",
                start + "api_key = 'a hunter2'",
                "apiKey: expected",
                start + "apikey = 'hunter2'",
                "apikey: expected",
                start + "private_key = 'hunter2'",
                "both or neither",
                start + "ca = 'hunter2'",
                "ca: expected certificates");
        for (var entry : cases.entrySet()) {
            String message = assertThrows(
                            ConfigurationException.class, Bosingak.builder().access(file(entry.getKey()))::build)
                    .getMessage();
            assertContains(message, entry.getValue());
            assertFalse(message.contains("hunter2"), message);
        }
    }

    @Test
    void wrongAddressesAreRejected() {
        for (String addresses : List.of(
                " , ",
                "localhost",
                "localhost:99999",
                "ftp://localhost:1",
                "localhost:1/v1",
                "user:hunter2@localhost:1",
                "https://localhost:1,http://localhost:2")) {
            String message = assertThrows(
                            ConfigurationException.class, Bosingak.builder().addresses(addresses)::build)
                    .getMessage();
            assertContains(message, "addresses: expected");
            assertFalse(message.contains("hunter2"), message);
        }
    }

    @Test
    void theEnvironmentCountsOnlyWithoutAddresses() throws IOException {
        Map<String, String> environment =
                Map.of("BOSINGAK_ACCESS", file("addresses = [\"localhost:1\"]").toString());
        assertEquals(
                "http://localhost:1", new Transport(new Access(null, null, null, null, environment), HOUR).address(0));

        Map<String, String> withKey =
                Map.of("BOSINGAK_API_KEY_FILE", folder.resolve("missing").toString());
        assertThrows(ConfigurationException.class, () -> new Access(null, null, null, null, withKey));
        assertEquals(
                "http://[::1]:2", new Transport(new Access("[::1]:2", null, null, null, withKey), HOUR).address(0));
    }
}
