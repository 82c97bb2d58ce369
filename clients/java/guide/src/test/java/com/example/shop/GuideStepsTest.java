package com.example.shop;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;
import static org.assertj.core.api.Assertions.tuple;
import static org.springframework.test.web.servlet.request.MockMvcRequestBuilders.request;
import static org.springframework.test.web.servlet.result.MockMvcResultMatchers.status;

import io.bosingak.Bosingak;
import io.bosingak.error.NotFoundException;
import io.bosingak.model.Trigger;
import io.bosingak.test.BosingakTest;
import io.bosingak.test.DevCluster;
import io.bosingak.test.TestTime;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.boot.test.system.CapturedOutput;
import org.springframework.boot.test.system.OutputCaptureExtension;
import org.springframework.http.HttpMethod;
import org.springframework.jdbc.core.simple.JdbcClient;
import org.springframework.kafka.test.utils.KafkaTestUtils;
import org.springframework.test.web.servlet.setup.MockMvcBuilders;
import org.springframework.transaction.support.TransactionTemplate;
import org.springframework.web.context.WebApplicationContext;

/** Runs the guide's commands against its application. It shares its Spring context with {@link OrdersTest}. */
@SpringBootTest
@BosingakTest(start = "2026-12-24T09:00 Asia/Seoul")
class GuideStepsTest {
    private static final Pattern CURL =
            Pattern.compile("curl (?:(-X POST)|-w \\S+) localhost:8080(\\S+) *(?:# (\\w+))?");
    private static final Pattern SLEEP = Pattern.compile("sleep (\\d+)");

    @Autowired
    private WebApplicationContext application;

    @Autowired
    private DevCluster cluster;

    @Autowired
    private JdbcClient jdbc;

    @Test
    void anUnpaidOrderExpiresAndAPaidOneCancelsItsTrigger(Bosingak bosingak) throws Exception {
        run("orders/1");
        assertThat(bosingak.get("expire-1").state()).isEqualTo(Trigger.State.COMPLETED);
        assertThat(bosingak.get("expire-2").state()).isEqualTo(Trigger.State.CANCELLED);
    }

    @Test
    void aRollbackSchedulesNothing(
            @Autowired Orders orders, @Autowired TransactionTemplate transaction, Bosingak bosingak, TestTime time) {
        transaction.executeWithoutResult(status -> {
            orders.place(3);
            status.setRollbackOnly();
        });
        time.settle();
        assertThatThrownBy(() -> bosingak.get("expire-3")).isInstanceOf(NotFoundException.class);
    }

    @Test
    @ExtendWith(OutputCaptureExtension.class)
    void theReportRunsOnRequestAndDailyExceptOnChristmas(CapturedOutput output, TestTime time) throws Exception {
        run("shop.report");
        assertThat(output.getOut()).containsOnlyOnce("Paid orders: ");
        time.advance(Duration.ofDays(1));
        assertThat(output.getOut()).containsOnlyOnce("Paid orders: ");
        time.advance(Duration.ofDays(1));
        assertThat(output.getOut().lines())
                .filteredOn(line -> line.startsWith("Paid orders: "))
                .hasSize(2);
    }

    @Test
    void aTriggerGrantsPoints() throws Exception {
        run("grant-points");
        assertThat(points("kim")).containsExactly(500);
    }

    @Test
    void anOrderEventGrantsPoints() throws Exception {
        run("coupon-events");
        assertThat(points("lee")).containsExactly(100);
    }

    @Test
    @ExtendWith(OutputCaptureExtension.class)
    void aCampaignIsAnnouncedAfterItsGrants(CapturedOutput output) throws Exception {
        run("/campaigns/");
        assertThat(points("park")).containsExactly(50);
        assertThat(output.getOut()).containsOnlyOnce("Summary[granted=3, failed=0]");
    }

    @Test
    void aReminderReachesKafka(TestTime time) throws Exception {
        run("/reminder");
        time.advance(Duration.ofMinutes(1));
        Map<String, Object> settings =
                Map.of("bootstrap.servers", Servers.kafka().getBrokersAsString());
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            TopicPartition partition = new TopicPartition("user-reminders", 0);
            consumer.assign(List.of(partition));
            consumer.seek(partition, 0);
            assertThat(KafkaTestUtils.getRecords(consumer))
                    .extracting(ConsumerRecord::key, ConsumerRecord::value)
                    .containsExactly(tuple("kim", "{\"userId\":\"kim\",\"text\":\"Your cart is waiting\"}"));
        }
    }

    @Test
    void theRetryPolicyReachesTheTopic(Bosingak bosingak, TestTime time) {
        time.settle();
        assertThat(bosingak.call("GET", "topics/expire-order", null).toString())
                .contains("maxAttempts=50", "initialBackoff=1s", "maxBackoff=600s");
    }

    private List<Integer> points(String user) {
        return jdbc.sql("SELECT points FROM points WHERE user_id = ?")
                .param(user)
                .query(Integer.class)
                .list();
    }

    /** Runs the first shell block that contains the text. The comment of a curl command is its expected output. */
    private void run(String text) throws Exception {
        String block = GuideTextTest.blocks("sh").stream()
                .filter(commands -> commands.contains(text))
                .findFirst()
                .orElseThrow();
        for (String line : block.replace("\\\n", "").lines().toList()) {
            Matcher curl = CURL.matcher(line);
            Matcher sleep = SLEEP.matcher(line);
            if (curl.matches()) {
                String body = MockMvcBuilders.webAppContextSetup(application)
                        .build()
                        .perform(request(curl.group(1) == null ? HttpMethod.GET : HttpMethod.POST, curl.group(2)))
                        .andExpect(status().isOk())
                        .andReturn()
                        .getResponse()
                        .getContentAsString();
                assertThat(body).as(line).isEqualTo(curl.group(3) == null ? "" : curl.group(3));
            } else if (sleep.matches()) {
                cluster.time().advance(Duration.ofSeconds(Long.parseLong(sleep.group(1))));
            } else {
                assertThat(line).startsWith("bosingak ");
                runCli(line);
            }
            cluster.time().settle();
        }
    }

    private void runCli(String line) throws Exception {
        ProcessBuilder shell = new ProcessBuilder("sh", "-c", line).redirectErrorStream(true);
        Map<String, String> variables = shell.environment();
        Path programs = Path.of(variables.getOrDefault("BOSINGAKD", "")).getParent();
        if (programs != null) {
            variables.put("PATH", programs + ":" + variables.get("PATH"));
        }
        variables.keySet().removeIf(name -> name.startsWith("BOSINGAK"));
        variables.put("BOSINGAK_ADDRESS", cluster.addresses().get(0));
        Process process = shell.start();
        process.getOutputStream().close();
        String output = new String(process.getInputStream().readAllBytes(), UTF_8);
        assertThat(process.waitFor()).as("%s: %s", line, output).isZero();
    }
}
