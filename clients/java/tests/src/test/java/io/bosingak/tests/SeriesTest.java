package io.bosingak.tests;

import static io.bosingak.tests.Support.HOUR;
import static io.bosingak.tests.Support.assertContains;
import static io.bosingak.tests.Support.assertInvalid;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNull;

import io.bosingak.Bosingak;
import io.bosingak.SeriesBuilder;
import io.bosingak.json.Json;
import io.bosingak.model.ClockChange;
import io.bosingak.model.Priority;
import io.bosingak.model.RetryPolicy;
import io.bosingak.model.Series;
import java.time.DayOfWeek;
import java.time.Duration;
import java.time.LocalDate;
import java.time.Year;
import java.time.ZoneId;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.Test;

class SeriesTest {
    private static final ZoneId SEOUL = ZoneId.of("Asia/Seoul");
    private static final LocalDate CHRISTMAS =
            Year.now(SEOUL).plusYears(1).atMonth(12).atDay(25);

    private final Bosingak client = Support.builder().build();

    @Test
    void anOccurrenceOnADayOffMovesOrIsSkipped() {
        DayOfWeek eve = CHRISTMAS.getDayOfWeek().minus(1);
        Series moved = payroll().dayOff(Series.DayOff.PREVIOUS).weekend().put();
        assertEquals(CHRISTMAS.minusDays(1), next(moved));
        assertEquals(
                List.of(List.of("kr-holidays"), Series.DayOff.PREVIOUS, "NONE"),
                List.of(moved.calendars(), moved.dayOff(), moved.weekend()));
        assertContains(moved.status().upcoming().get(0).note(), "kr-holidays");
        assertContains(moved.status().description(), "previous business day");

        assertEquals(
                CHRISTMAS.minusDays(3),
                next(payroll()
                        .dayOff(Series.DayOff.PREVIOUS)
                        .weekend(eve, eve.minus(1), eve)
                        .put()));
        assertEquals("SAT,SUN", payroll().dayOff(Series.DayOff.NEXT).put().weekend());
        assertInvalid("dayOff", payroll().cron("0 9 25,26 * *")::put);
        assertEquals(
                CHRISTMAS.plusDays(1),
                next(payroll().cron("0 9 25,26 * *").dayOff(Series.DayOff.SKIP).put()));
        assertEquals(
                CHRISTMAS,
                next(payroll().calendars().dayOff(Series.DayOff.UNSPECIFIED).put()));
        assertInvalid("calendars", payroll().calendars("no-such-calendar")::put);
        assertInvalid("calendars", () -> payroll().calendars((String) null));
        assertInvalid("weekend", () -> payroll().weekend((DayOfWeek) null));
        assertInvalid("timeZone", () -> payroll().zone(null));
    }

    @Test
    void everyOtherOptionIsStoredAndRead() {
        String trace = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
        payroll()
                .dayOff(Series.DayOff.SKIP)
                .clockChange(ClockChange.LATER)
                .priority(Priority.LOW)
                .maxAttempts(7)
                .backoff(Duration.ofSeconds(2), HOUR)
                .jitterPercent(0)
                .traceparent(trace)
                .put();
        Series series = client.getSeries("payroll");
        assertContains(series.start(), CHRISTMAS.minusDays(10) + "T00:00");
        assertEquals(ClockChange.LATER, series.clockChange());
        assertEquals(Priority.LOW, series.trigger().priority());
        assertEquals(
                new RetryPolicy(7, Duration.ofSeconds(2), HOUR, 0, 0),
                series.trigger().retry());
        Map<String, Object> run = client.call("POST", "series/payroll/run-now", null);
        assertEquals(trace, client.get(Json.text(run.get("triggerId"))).traceparent());
        Series withoutJitter =
                payroll().dayOff(Series.DayOff.SKIP).maxAttempts(1).put();
        assertNull(withoutJitter.trigger().retry().jitterPercent());
    }

    @Test
    void anOffsetOfWholeHoursIsAZone() {
        for (String name : List.of("+09:00", "GMT-12", "UTC+14", "Z", "Etc/GMT+3")) {
            ZoneId zone = ZoneId.of(name);
            Series series = payroll().calendars().zone(zone).put();
            assertEquals(
                    CHRISTMAS.atTime(9, 0).atZone(zone).toInstant(),
                    series.status().next().due());
        }
        assertInvalid("timeZone", payroll().zone(ZoneId.of("+05:30"))::put);
    }

    private SeriesBuilder payroll() {
        return client.series("pay", "payroll")
                .cron("0 9 25 * *")
                .zone(SEOUL)
                .start(CHRISTMAS.minusDays(10).atStartOfDay())
                .calendars("kr-holidays");
    }

    private static LocalDate next(Series series) {
        return LocalDate.ofInstant(series.status().next().due(), SEOUL);
    }
}
