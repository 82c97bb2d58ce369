package io.bosingak.tests;

import static io.bosingak.tests.Support.HOUR;
import static io.bosingak.tests.Support.assertInvalid;
import static io.bosingak.tests.Support.until;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;

import io.bosingak.Bosingak;
import io.bosingak.OrderCalls;
import io.bosingak.SaleCalls;
import io.bosingak.error.BosingakException;
import io.bosingak.error.ConflictException;
import io.bosingak.json.Json;
import io.bosingak.model.Availability;
import io.bosingak.model.Gift;
import io.bosingak.model.Order;
import io.bosingak.model.OrderEvent;
import io.bosingak.model.Party;
import io.bosingak.model.Place;
import io.bosingak.model.Voucher;
import io.bosingak.model.Wallet;
import io.bosingak.worker.Worker;
import java.time.Duration;
import java.time.Instant;
import java.time.LocalDate;
import java.time.ZoneOffset;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;

class CommerceTest {
    private final Bosingak client = Support.builder().build();

    private SaleCalls sale(Map<String, Object> line, Map<String, Object> item) {
        item.putAll(Map.of("id", "item", "name", "Item"));
        client.call(
                "PUT",
                "sales/s",
                Json.object(
                        "opensAt",
                        Instant.now().minus(HOUR),
                        "closesAt",
                        Instant.now().plus(HOUR),
                        "line",
                        line,
                        "items",
                        List.of(item)));
        return client.sale("s");
    }

    @Test
    void seatsAreBoughtThroughTheLineAndCancelled() throws InterruptedException {
        SaleCalls sale = sale(
                Map.of("restrictReads", true),
                Json.object(
                        "priceWon",
                        1000,
                        "userLimit",
                        3,
                        "topic",
                        "orders",
                        "providers",
                        List.of("wallet"),
                        "seats",
                        List.of(Map.of("section", "A", "rows", 1, "seatsPerRow", 4))));
        assertEquals(List.of(), sale.get("kim").items());
        assertEquals(
                "NOT_ADMITTED",
                assertThrows(BosingakException.class, () -> sale.seats("item", "kim"))
                        .reason());
        assertFalse(sale.joinLine("kim").token().isEmpty());
        until("the user's turn", () -> sale.place("kim").mayEnter());
        assertEquals(Place.State.ACTIVE, sale.enterLine("kim").state());
        OrderCalls order = sale.order("order-1");
        assertEquals(
                Order.State.PENDING,
                order.item("item")
                        .user("kim")
                        .seats("A-1-1", "A-1-2", "A-1-3")
                        .place()
                        .order()
                        .state());
        until("the held seats", () -> sale.seats("item").freeSeats().equals(List.of("A-1-4")));
        assertEquals(Availability.ON_SALE, sale.seats("item", "kim").availability());

        assertEquals(5000, client.wallet("kim").charge("c", 5000).balanceWon());
        assertEquals(3000, order.payFromWallet(3000).payment().capturedWon());
        assertEquals(3, sale.get().items().get(0).sold());
        assertEquals(
                Set.of(Wallet.MovementKind.CHARGE, Wallet.MovementKind.DEBIT),
                client.wallet("kim").movements().map(Wallet.Movement::kind).collect(Collectors.toSet()));
        assertEquals(2000, client.wallet("kim").get().balanceWon());

        assertInvalid("units", () -> order.cancelUnits(0));
        assertInvalid("seats", order::cancelSeats);
        assertEquals(1, order.cancelSeats("A-1-2").cancelledUnits());
        assertEquals(2, order.cancelUnits(1).cancelledUnits());
        assertEquals(3, order.cancel().cancelledUnits());
        assertEquals(
                List.of(3, 3, 3),
                Stream.of(Stream.of(order.get()), sale.orders(), client.ordersOf("kim"))
                        .flatMap(orders -> orders)
                        .map(Order::cancelledUnits)
                        .toList());

        List<OrderEvent> events = new CopyOnWriteArrayList<>();
        Worker worker = Worker.builder(client)
                .pollWait(Duration.ofMillis(50))
                .handler("orders", job -> events.add(job.payload(OrderEvent.class)))
                .build()
                .start();
        until("the event of the payment", () -> events.stream()
                .anyMatch(event -> event.state() == Order.State.COMPLETED
                        && event.priceWon() == 3000
                        && event.seats().size() == 3));
        worker.close();
    }

    @Test
    void aCouponIsUsedOnceAndReturned() {
        String code = sale(null, Json.object("stock", 1))
                .order("order-1")
                .item("item")
                .user("kim")
                .units(1)
                .place()
                .order()
                .vouchers()
                .get(0)
                .code();
        assertEquals(
                List.of("order-1"),
                client.vouchersOf("kim").map(Voucher.Owned::orderId).toList());
        assertEquals(
                "WRONG_ITEM",
                assertThrows(BosingakException.class, client.voucher(code).onlyFor("s", "other")::use)
                        .reason());
        var otherShow = client.voucher(code).onlyForShow("s", "other");
        var rejection = assertThrows(BosingakException.class, otherShow::use);
        assertEquals("WRONG_ITEM", rejection.reason());
        assertEquals(
                "Jongno",
                client.voucher(code)
                        .shop("Jongno")
                        .requestId("use-1")
                        .use()
                        .voucher()
                        .shop());
        assertThrows(ConflictException.class, client.voucher(code)::use);
        client.voucher(code).returnUse("use-1");
        Voucher voucher = client.voucher(code).get().voucher();
        assertEquals(Voucher.State.ISSUED, voucher.state());
        assertFalse(voucher.toString().contains(code));
    }

    @Test
    void aGiftCardIsSpentInParts() {
        OrderCalls order = sale(
                        null,
                        Json.object("stock", 1, "priceWon", 5000, "providers", List.of("wallet"), "giftCard", Map.of()))
                .order("order-1");
        client.wallet("kim").charge("c", 5000);
        order.item("item").user("kim").place();
        String code = order.payFromWallet(5000).order().vouchers().get(0).code();
        assertEquals(3800, client.voucher(code).spend(1200).voucher().balanceWon());
    }

    /** No executor confirms the payment, so the gift stays PENDING_PAYMENT. */
    @Test
    void aPendingGiftIsReadAndCancelledButNotEdited() {
        client.call(
                "PUT", "products/coffee", Map.of("name", "Coffee", "brand", "Cafe", "priceWon", 4500, "onSale", true));
        LocalDate date = LocalDate.now(ZoneOffset.UTC).plusDays(9);
        Gift gift = client.gift("gift-1")
                .product("coffee")
                .sender(Party.named("김보신").withId("kim"))
                .recipient(Party.named("이종각").withPhone("010-3333-4444"))
                .message("축하해")
                .on(date)
                .payment("key", 4500)
                .reserve()
                .gift();
        assertEquals(
                List.of(
                        Gift.State.PENDING_PAYMENT,
                        "+821033334444",
                        date.atStartOfDay().toInstant(ZoneOffset.ofHours(9))),
                List.of(gift.state(), gift.recipient().phone(), gift.sendAt()));
        assertEquals(List.of("축하해"), client.giftsOf("kim").map(Gift::message).toList());
        assertEquals(4500, client.gift("gift-1").get().product().priceWon());
        assertThrows(ConflictException.class, () -> client.gift("gift-1")
                .message("x")
                .at(gift.sendAt())
                .expectedVersion(gift.version() + 1)
                .edit("kim"));
        assertEquals("gift-1", client.gift("gift-1").cancel("kim").id());
    }
}
