#!/usr/bin/env python3
"""Records the logs, the data directories and the backup of a release: record.py PROGRAMS OUT.

Runs a placed cluster of the release, creates records of every kind, takes a backup, writes a little more and kills the
nodes. docs/internals/golden-files.md has the whole procedure. OUT then holds:

    node-N/                  the data directories: tables, and a log with entries that are not in the tables yet
    backup/                  the backup
    gift.key, payload-keys/  keys that were generated for this recording
    values.json              ids, tokens and codes that the release issued, for the recorded requests
    LOG                      the output of the nodes
    LOG-N.txt                the entries of partition N
"""

import base64
import json
import secrets
import struct
import subprocess
import sys
import urllib.error
import urllib.parse
import urllib.request
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from datetime import datetime
from pathlib import Path
from typing import Any

sys.dont_write_bytecode = True
import protobuf  # noqa: E402
import release  # noqa: E402
from release import until  # noqa: E402

START = "2030-01-01T00:00:00Z"
NOW = "2031-03-03T03:00:00Z"
LAST_HOUR = "2031-03-05T02:00:00Z"
BEFORE_BURST = "2031-03-05T02:30:00Z"
BURST_DUE = "2031-03-05T02:56:00Z"
END = "2031-03-05T03:00:00Z"
OPEN = {"opensAt": "2031-03-01T12:00 Asia/Seoul", "closesAt": "2031-04-30T12:00 Asia/Seoul"}
TRACE = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"
PASSWORD = "종이 울리면 열어요"
# These ids belong to one partition.
BURST = ("settled-5", "announced-2", "begun-2", "unsettled-2", "prepared-1")
CAPTURED, DECLINED, NOT_REACHED, UNKNOWN = 1, 2, 3, 4
REFUNDED, REFUND_REJECTED = 1, 2
SHIFT = 2
NOT_SENT = 2
CHANNELS = {"notify.kakao": 1, "notify.sms": 2}
# The nonce of the BeginSendRequest that begins an attempt.
NONCE = 4711
UNFINISHED_SHIFT = {"action": "shift", "by": "30m", "filter": {"topic": "texts"}}

address = f"127.0.0.1:{release.PORT}"
namespaces = ["default"]
values = {}
opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))


@contextmanager
def in_namespace(name: str) -> Iterator[None]:
    """Makes a namespace the default of the calls in a block or a function."""
    namespaces.append(name)
    yield
    namespaces.pop()


def call(method, path, body=None, namespace=None, status=(200, 201)):
    quoted = urllib.parse.quote(path, safe="/?=")
    url = f"http://{address}/v1/namespaces/{namespace or namespaces[-1]}/{quoted}".rstrip("/")
    data = None if method == "GET" else json.dumps(body or {}).encode()
    request = urllib.request.Request(url, data, {"content-type": "application/json"}, method=method)
    try:
        response = opener.open(request, timeout=30)
    except urllib.error.HTTPError as error:
        response = error
    answer = json.load(response)
    assert response.status in status, (method, path, answer)
    return answer


def post(path, body=None, **options):
    return call("POST", path, body, **options)


def grpc(method: str, message: bytes, *headers: str) -> bytes:
    """Makes a unary call. Returns its response, which is empty after a rejection."""
    curl = ["curl", "-sS", "--noproxy", "*", "--http2-prior-knowledge", "--data-binary", "@-"]
    curl += [f"-H{header}" for header in ("content-type: application/grpc", *headers)]
    frame = struct.pack(">BI", 0, len(message)) + message
    return subprocess.check_output([*curl, f"http://{address}/{method}"], input=frame)[5:]


def cli(*arguments):
    subprocess.run([binaries / "bosingak", "--address", address, *arguments], check=True, stdout=subprocess.DEVNULL)


def advance(duration):
    cli("clock", "advance", duration)


def result(name, *fields, package="payment"):
    """Returns a successful outcome with a protobuf message. The fields are numbered from 1."""
    value = base64.b64encode(protobuf.encode(*fields)).decode()
    return {"success": {"result": {"typeUrl": f"type.googleapis.com/bosingak.{package}.v1.{name}", "value": value}}}


def take_many(topic: str, count: int, **options: Any) -> list[dict[str, Any]]:
    """Takes this many due triggers of a topic."""
    deliveries: list[dict[str, Any]] = []
    while len(deliveries) < count:
        poll = {"executor": "recorder", "topics": [topic], "max": count - len(deliveries), "wait": "10s"}
        polled = post("work/poll", poll, **options)["deliveries"]
        assert polled, (topic, deliveries)
        deliveries += polled
    return deliveries


def take(topic: str, **options: Any) -> dict[str, Any]:
    return take_many(topic, 1, **options)[0]


def report_many(outcomes: list[tuple[dict[str, Any], dict[str, Any]]], **options: Any) -> None:
    """Reports the outcomes of deliveries in one call, so that their successes can share a run."""
    names = ("id", "generation", "attempt", "token")
    items = [{name: delivery[name] for name in names} | outcome for delivery, outcome in outcomes]
    for verdict in post("work/complete", {"executor": "recorder", "outcomes": items}, **options)["results"]:
        assert verdict["verdict"] == "OUTCOME_VERDICT_ACCEPTED", verdict


def report(delivery: dict[str, Any], outcome: dict[str, Any] | None = None, **options: Any) -> None:
    """Reports an outcome, by default a success."""
    report_many([(delivery, outcome or {"success": {}})], **options)


def work(topic, outcome=None, **options):
    report(take(topic, **options), outcome, **options)


def payment_outcome(payment, kind, won, *further_fields):
    error = "REJECT_CARD_PAYMENT" if kind == DECLINED else ""
    return result("PaymentOutcome", payment, kind, won if kind == CAPTURED else 0, "카드", error, *further_fields)


def with_payment(path, body, payment, kind, won, *further_fields):
    """Makes a call that waits for the payment provider, and answers for the provider."""
    with ThreadPoolExecutor() as pool:
        answer = pool.submit(post, path, body, status=(503,) if kind == NOT_REACHED else (200, 201))
        work("payment.confirm", payment_outcome(payment, kind, won, *further_fields))
        return answer.result()


def refund(payment, kind=REFUNDED, part=0):
    error = "NOT_CANCELABLE_PAYMENT" if kind == REFUND_REJECTED else ""
    work("payment.refund-part" if part else "payment.refund", result("RefundOutcome", payment, kind, error, part))


def order(sale, name, item, user, **fields):
    return post(f"sales/{sale}/orders", {"id": name, "itemId": item, "userId": user, **fields})["order"]


def pay(placed, kind=CAPTURED, *further_fields):
    payment, won = placed["paymentOrderId"], placed["priceWon"]
    path = f"sales/{placed['saleId']}/orders/{placed['id']}/pay"
    body = {"paymentKey": f"key-of-{payment}", "amountWon": won}
    return with_payment(path, body, payment, kind, won, *further_fields).get("order")


def pay_from_wallet(placed):
    body = {"provider": "wallet", "amountWon": placed["priceWon"]}
    return post(f"sales/{placed['saleId']}/orders/{placed['id']}/pay", body)["order"]


def cancel(placed, **fields):
    post(f"sales/{placed['saleId']}/orders/{placed['id']}/cancel", fields)
    advance("0s")


def code(placed):
    return placed["vouchers"][0]["code"]


def schedule(name, topic, after, namespace=None, status=(200, 201), **fields):
    body = {"id": name, "topic": topic, "when": {"after": after}, **fields}
    post("triggers", body, namespace=namespace, status=status)


def bulk(**change):
    post("bulk", {"change": change, "token": post("bulk/preview", {"change": change})["token"]})


def reserve(gift: str, at: str, sender: str = "lee", kind: int = CAPTURED, **addresses: str) -> None:
    body = {
        "id": gift,
        "productId": "coffee",
        "sender": {"id": sender, "name": "김보신", "phone": "010-1111-2222"},
        "recipient": {"name": "이종각"} | (addresses or {"phone": "010-3333-4444"}),
        "message": "축하해",
        "send": {"at": at} if at.endswith("Z") else {"date": at},
        "payment": {"paymentKey": f"key-of-{gift}", "amountWon": 4500},
    }
    with_payment("gifts", body, gift, kind, 4500)


def begin_send(gift: str, nonce: int = NONCE) -> bytes:
    """Begins or resumes the first attempt to send a gift, which only gRPC can do. Returns the BeginSendResponse."""
    message = protobuf.encode(protobuf.encode(namespaces[-1], gift, 1) + protobuf.fixed64(9, nonce))
    answer = grpc("bosingak.gift.v1.GiftDeliveryService/BatchBeginSend", message)
    turn = protobuf.field(answer, 1, 1)
    assert turn, (gift, answer)
    return turn


def gift_of(delivery: dict[str, Any]) -> str:
    return protobuf.field(base64.b64decode(delivery["payload"]), 1).decode()


def link_token_of(turn: bytes) -> str:
    return protobuf.field(turn, 6).decode().rsplit("/", 1)[1]


def send(delivery: dict[str, Any]) -> str:
    """Sends the gift of a delivery, and returns the token of its link."""
    gift = gift_of(delivery)
    turn = begin_send(gift)
    report(delivery, result("Sent", gift, 1, protobuf.decode(turn)[2], f"message-of-{gift}", package="gift"))
    return link_token_of(turn)


def notify(deliveries: list[dict[str, Any]]) -> None:
    """Reports that the notifications of these deliveries were sent."""

    def sent(delivery: dict[str, Any]) -> dict[str, Any]:
        gift = gift_of(delivery)
        return result("Told", gift, CHANNELS[delivery["topic"]], f"notice-of-{gift}", package="notification")

    report_many([(delivery, sent(delivery)) for delivery in deliveries])


def accept(token: str) -> str:
    """Accepts the gift of a link, and returns its code."""
    link = {"token": token}
    post("links/accept", link | {"nonce": post("links/open", link)["nonce"]})
    return post("links/open", link)["code"]


def put_coffee(**fields: Any) -> None:
    coffee = {"name": "아메리카노", "brand": "별다방", "priceWon": 4500, "onSale": True}
    call("PUT", "products/coffee", coffee | fields)


def expired_sale():
    """A sale whose places and orders are deleted before NOW."""
    times = {"opensAt": START, "closesAt": "2030-01-02T00:00:00Z"}
    call("PUT", "sales/old", {**times, "keepDays": 30, "line": {}, "items": [{"id": "coupon", "stock": 1}]})
    post("sales/old/line/join", {"userId": "lee"})
    post("sales/old/line/enter", {"userId": "lee"})
    order("old", "deleted", "coupon", "lee")


def users():
    session = post("users", {"login": "kim@example.com", "password": PASSWORD})
    values.update(kimId=session["userId"], kimSession=session["token"])
    values["endedSession"] = post("sessions", {"login": "kim@example.com", "password": PASSWORD})["token"]
    post("sessions/log-out", {"token": values["endedSession"]})
    post("users", {"login": "kakao:4711", "withoutPassword": True})
    post("users", {"login": "park@example.com", "password": "the first password"})
    post("users/park@example.com/password", {"password": PASSWORD})
    post("users/park@example.com/block", {"reason": "fraud"})
    values["erasedId"] = post("users", {"login": "kakao:4712", "withoutPassword": True})["userId"]


def gifts():
    put_coffee()
    reserve("gift-reserved", "2031-03-06", values["kimId"])
    reserve("gift-erased", "2031-03-06", values["erasedId"])
    reserve("gift-skipped", "2031-03-04")
    post("gifts/gift-erased/cancel")
    refund("gift-erased")
    post("topics/gift.send/pause-delivery", {"reason": "wrong product"})


def coupons():
    item = {"id": "coffee", "name": "아메리카노", "stock": 4, "validDays": 10, "topic": "orders"}
    call("PUT", "sales/coupons", {**OPEN, "keepDays": 90, "items": [item]})
    values["issuedCode"] = code(order("coupons", "issued", "coffee", values["kimId"]))
    work("orders")
    values["usedCode"] = code(order("coupons", "used-up", "coffee", "lee"))
    post("vouchers/use", {"code": values["usedCode"], "shop": "종로점", "requestId": "use-1"})
    returned = code(order("coupons", "returned", "coffee", "park"))
    post("vouchers/use", {"code": returned, "shop": "종로점"})
    post("vouchers/use", {"code": returned, "shop": "종로점"}, status=(409,))
    post("vouchers/return", {"code": returned})
    given = order("coupons", "by-hand", "coffee", "choi", givenBy="jung")
    post("sales/coupons/orders", {"id": "too-late", "itemId": "coffee", "userId": "han"}, status=(409,))
    until(lambda: call("GET", "sales/coupons")["items"][0]["results"]["refused"])
    cancel(given)
    times = {"opensAt": "2031-03-06T12:00 Asia/Seoul", "closesAt": "2031-03-07T12:00 Asia/Seoul"}
    call("PUT", "sales/later", {**times, "items": [{"id": "tea", "stock": 1, "validUntil": "2031-04-01T00:00:00Z"}]})
    post("sales/later/open")
    post("sales/later/close")
    call("PUT", "sales/later", {**times, "items": [{"id": "tea", "stock": 2, "validUntil": "2031-04-01T00:00:00Z"}]})


def priced_orders():
    mug = {"id": "mug", "stock": 20, "userLimit": 20, "priceWon": 12000, "payWithin": "1h"}
    card = {"id": "card", "stock": 5, "userLimit": 2, "priceWon": 50000, "giftCard": {"spentPercent": 80}}
    call("PUT", "sales/shop", {**OPEN, "items": [mug, card]})

    def mugs(name, user="lee", **fields):
        return order("shop", name, "mug", user, **fields)

    pay(mugs("paid-by-card"))
    pay(mugs("declined"), DECLINED)
    pay(mugs("timed-out"), NOT_REACHED)
    cancel(mugs("never-paid"))
    cancel(pay(mugs("refunded")))
    refund("shop=refunded")
    cancel(pay(mugs("part-refunded", units=3)), units=1, requestId="cancel-1")
    refund("shop=part-refunded", part=1)
    cancel(pay(mugs("refund-rejected")))
    refund("shop=refund-rejected", REFUND_REJECTED)

    kim = values["kimId"]
    post(f"wallets/{kim}/charge", {"chargeId": "charge-1", "amountWon": 300000})
    post("wallets/park/charge", {"chargeId": "charge-1", "amountWon": 1000})
    pay_from_wallet(mugs("balance-too-low", "park"))
    cancel(pay_from_wallet(mugs("wallet-refunded", kim)))
    values["cardCode"] = code(pay_from_wallet(order("shop", "gift-card", "card", kim)))
    for use, won in [("spend-1", 4500), ("spend-2", 20000)]:
        post("vouchers/use", {"code": values["cardCode"], "shop": "종로점", "amountWon": won, "requestId": use})
    post("vouchers/return", {"code": values["cardCode"], "useId": "spend-2"})


def series():
    def put(name, **fields):
        template = {"topic": name, "payloadText": f"work of {name}"} | fields.pop("trigger", {})
        call("PUT", f"series/{name}", {"trigger": template, **fields})

    template = {"shardKey": "books", "labels": {"team": "finance"}, "priority": "high", "retry": {"maxAttempts": 3}}
    put("nightly", cron="0 0 * * *", timeZone="Asia/Seoul", trigger=template)
    put("buffered", every="24h", start="2031-03-04T02:59:57", overlap="buffer-one", missed="all")
    rule = {"rrule": "FREQ=DAILY;COUNT=9", "start": "2031-03-01T02:30", "timeZone": "America/New_York"}
    put("counted", **rule, overlap="allow", clockChange="later", missed="none")
    for day in ("2031-03-04T02:30", "2031-03-07T02:30"):
        post("series/counted/exclude", {"localTime": day})
    put("ended", rrule="FREQ=DAILY;COUNT=1", start="2031-03-04T09:00", timeZone="Asia/Seoul")
    put("paused", cron="@daily", timeZone="UTC")
    for verb in ("pause", "resume", "pause"):
        post(f"series/paused/{verb}")
    post("series/paused/backfill", {"name": "repair", "fromTime": "2031-02-01", "toTime": "2031-02-02"})
    put("deleted", every="1h")
    call("DELETE", "series/deleted")


def sealed_payloads():
    vault = {"namespace": "vault"}
    schedule("plain", "mail", "30d", payloadText="stored before sealing", **vault)
    call("PATCH", "", {"sealed": True}, **vault)
    schedule("waiting", "mail", "3d", payloadText="secret of a waiting trigger", **vault)
    schedule("fired", "sms", "0s", payloadText="secret of a fired trigger", **vault)
    schedule("dead", "push", "0s", payloadText="secret of a dead letter", **vault)
    work("push", {"fail": {"error": "no such device"}}, **vault)
    template = {"topic": "report", "payloadText": "secret of a series"}
    call("PUT", "series/report", {"cron": "0 9 6 * *", "timeZone": "Asia/Seoul", "trigger": template}, **vault)


def triggers():
    schedule("replaced", "carts", "5d", payloadText="one")
    schedule("replaced", "carts", "6d", payloadText="two", ifExists="replace", requestId="replace-1", traceparent=TRACE)
    schedule("replaced", "carts", "7d", ifExists="keep")
    schedule("replaced", "carts", "7d", status=(409,))
    schedule("expire-{order-1}", "carts", "5d")
    ship = {"id": "ship-{order-1}", "topic": "carts", "when": {"after": "5d"}}
    post("transact", {"operations": [{"schedule": ship}, {"cancel": {"id": "none-{order-1}"}}]}, status=(404,))
    post("transact", {"operations": [{"schedule": ship}, {"cancel": {"id": "expire-{order-1}"}}]})
    post("debounce/finished", {"topic": "finished", "quiet": "10s"})

    for name in ("shifted", "cancelled"):
        schedule(name, "campaign", "5d", labels={"bulk": name})
    bulk(action="shift", by="30m", filter={"labels": {"bulk": "shifted"}})
    bulk(action="cancel", filter={"labels": {"bulk": "cancelled"}})
    call("PUT", "topics/campaign/target", {"target": "5m"})

    schedule("retried", "flaky", "0s")
    work("flaky", {"retry": {"error": "busy", "retryAfter": "1h"}})
    call("PATCH", "", {"pendingMax": 1, "schedulesPerSecond": 100}, namespace="limited")
    schedule("held", "mail", "1h", namespace="limited")
    post("pause", {"reason": "provider down"}, namespace="limited")


@in_namespace("archive")
def old_gifts() -> None:
    """Gifts that end long before NOW. The retention period deletes them, and archives their payments."""
    put_coffee()
    for gift in ("deleted-1", "deleted-2"):
        reserve(gift, "2030-01-02")
        post(f"gifts/{gift}/cancel")
        refund(gift)
    # The first notification stays pending. The later ones of its lane therefore keep their rows past their retention.
    first, *later = take_many("notify.kakao", 4)
    notify(later)
    report(first, {"release": {}})
    call("PUT", "gift-retention", {"keepDays": 30})


@in_namespace("support")
def gift_support() -> None:
    put_coffee(topic="gift-events")
    for number, gift in enumerate(("redeemed", "resent", "refunded", "erased")):
        reserve(gift, f"2031-03-03T0{5 + number}:00:00Z", phone=f"010-5555-000{number}")
        cli("clock", "advance", "--to", f"2031-03-03T0{5 + number}:00:00Z")
        values[f"{gift}Link"] = send(take("gift.send"))
    call("PUT", "shops/jongno", {"name": "종로점"})
    post("shops/jongno/terminals", {"id": "till-1"})
    post("redeem", {"code": accept(values["redeemedLink"]), "shop": "종로점"})
    post("gifts/resent/resend", {"requestId": "resend-1"})
    for gift in ("refunded", "erased"):
        post(f"gifts/{gift}/refund", {"requestId": f"refund-{gift}", "reason": "case 1042"})
        refund(gift)
    post("gift-erasure", {"recipientAddress": "010-5555-0003", "reason": "case 1043"})
    reserve("erased-later", "2031-03-20", sender="han", phone="010-5555-0004")
    post("gift-erasure", {"senderId": "han", "reason": "case 1044"})
    post("gifts/erased-later/resend", status=(409,))


@in_namespace("review")
def unconfirmed_gift() -> None:
    """The last check finds the message neither delivered nor failed, so the gift needs manual review."""
    gift = "unconfirmed-4"
    put_coffee()
    reserve(gift, "2031-03-03T10:00:00Z")
    cli("clock", "advance", "--to", "2031-03-03T10:00:00Z")
    send(take("gift.send"))
    advance("5m")
    work("gift.find", result("SendFound", gift, 0, f"message-of-{gift}", package="gift"))
    assert call("GET", "attention")["gifts"]


@in_namespace("theatre")
def shows_and_adjustments() -> None:
    hall = [{"section": "1층 가구역", "rows": 1, "seatsPerRow": 4}]
    steps = [{"daysBefore": 7, "percent": 100}, {"daysBefore": 1, "percent": 70}]
    show = {"show": "friday", "seats": hall, "startsAt": "2031-03-21T19:00 Asia/Seoul", "userLimit": 3}
    show |= {"refundSteps": steps, "cancelTerms": {"freeDays": 0, "feeWon": 1000}, "topic": "order-events"}
    adult, child = {"id": "adult", "priceWon": 50000}, {"id": "child", "priceWon": 20000, "providers": ["wallet"]}
    card = {"id": "card", "stock": 2, "priceWon": 50000, "giftCard": {}}
    backstage = {"id": "backstage", "stock": 5, "validDays": 30, "approvalTopic": "approve", "approveWithin": "1h"}
    backstage["cancelTerms"] = {"notCancellable": True}
    items = [show | adult, show | child, card, backstage]
    call("PUT", "sales/musical", {**OPEN, "title": "보신각의 밤", "items": items})

    post("wallets/kim/charge", {"chargeId": "charge-1", "amountWon": 300000})
    seats = ["1층 가구역-1-1", "1층 가구역-1-2"]
    values["ticketCode"] = code(pay_from_wallet(order("musical", "adults", "adult", "kim", seats=seats)))
    gate = {"shop": "정문", "saleId": "musical", "show": "friday"}
    pay_from_wallet(order("musical", "children", "child", "kim", seats=["1층 가구역-1-3"]))
    post("vouchers/use", {"code": values["ticketCode"], **gate, "requestId": "gate-1"})
    case = {"reason": "case 1042", "operator": "jung"}
    post("sales/musical/orders/children/refund", {"amountWon": 3000, "requestId": "refund-1", **case})

    # An order's row holds 32 uses of a voucher. Older ones get their own rows.
    values["busyCode"] = code(pay_from_wallet(order("musical", "gift-card", "card", "kim")))
    for use in range(34):
        post("vouchers/use", {"code": values["busyCode"], "shop": "매점", "amountWon": 100, "requestId": f"use-{use}"})
    post("vouchers/return", {"code": values["busyCode"], "useNumber": 2})
    post("vouchers/return", {"code": values["busyCode"], "useId": "overtaken"}, status=(404, 409))
    post("sales/musical/orders/gift-card/extend", {"validUntil": "2037-01-01T00:00:00Z", **case})
    advance("0s")
    post("wallets/kim/debit", {"amountWon": 1000, "requestId": "debit-1", **case})
    post("wallets/kim/debit", {"amountWon": 2000, "payout": True, "requestId": "payout-1", **case})

    order("musical", "approved", "backstage", "kim")
    work("approve")
    order("musical", "rejected", "backstage", "lee")
    work("approve", {"fail": {"error": "not a member"}})


@in_namespace("jobs")
def fired_work() -> None:
    fail = {"fail": {"error": "no such report"}}
    for name in ("aborted-waiting", "aborted-running", "retried-now", "restarted", "requeued", "dropped"):
        schedule(name, name, "0s")
    post("triggers/aborted-waiting/abort", {"requestId": "abort-1"})
    take("aborted-running")
    post("triggers/aborted-running/abort")
    work("retried-now", {"retry": {"error": "busy", "retryAfter": "1h"}})
    post("triggers/retried-now/retry-now", {"requestId": "retry-1"})
    work("restarted")
    post("triggers/restarted/abort", status=(409,))
    schedule("restarted", "restarted", "60h", ifExists="restart", requestId="restart-1")
    post("triggers/restarted/retry-now", status=(409,))
    schedule("run-early", "run-early", "30d")
    post("triggers/run-early/run-now")
    for name, action in [("requeued", "requeue"), ("dropped", "drop")]:
        work(name, fail)
        bulk(action=action, filter={"topic": name})

    call("PATCH", "topics/crashing", {"limits": {"lease": "1s", "maxRunTime": "10m"}})
    call("PATCH", "topics/alone", {"limits": {"lease": "1s"}})
    for name in ("crashing", "alone"):
        schedule(name, name, "0s")
    for _ in range(2):
        take("crashing")
        take("alone")
        advance("1m")


@in_namespace("jobs")
def parked_debounce() -> None:
    """The second round becomes due a minute before END, and must wait for the first."""
    first = post("debounce/parked", {"topic": "parked", "quiet": "10s", "payloadText": "first round"})
    values["firstRound"] = first["triggerId"]
    advance("1m")
    post("debounce/parked", {"topic": "parked", "quiet": "28m", "payloadText": "second round"})


@in_namespace("office")
def calendars() -> None:
    def put(name: str, **fields: Any) -> None:
        call("PUT", f"series/{name}", {"trigger": {"topic": name}, "timeZone": "Asia/Seoul", **fields})

    call("PUT", "calendars/closed", {"days": [{"date": "2031-03-04", "name": "창립기념일"}, {"date": "2031-03-10"}]})
    call("PATCH", "calendars/closed", {"add": [{"date": "2031-03-06"}], "remove": ["2031-03-10"]})
    call("PATCH", "calendars/kr-holidays", {"add": [{"date": "2031-03-12", "name": "선거"}]})
    call("PUT", "calendars/deleted", {"days": [{"date": "2031-03-04"}]})
    call("DELETE", "calendars/deleted")
    put("days-off", cron="0 0 9 * * *", cronDialect="spring", calendars=["closed"], dayOff="skip", overlap="allow")
    put("payroll", cron="0 9 12 * *", calendars=["closed", "kr-holidays"], dayOff="previous", weekend="SAT,SUN")
    put("lunar", rrule="RSCALE=DANGI;FREQ=YEARLY;BYMONTH=8;BYMONTHDAY=15", start="2031-01-01T09:00")
    put("skipping", cron="0 */8 * * *", overlap="skip")
    for name in ("manual", "aborted"):
        put(name, cron="0 9 1 * *", overlap="buffer-one")
        post(f"series/{name}/run-now", {"requestId": "run-1"})
    post("series/manual/exclude", {"localTime": "2031-04-01"})
    cli("-n", "office", "series", "delete", "aborted", "--abort-pending")


@in_namespace("burst")
def burst() -> None:
    """Gifts that are due at BURST_DUE in one partition, whose leader prepares them."""
    put_coffee(topic="gift-events")
    for gift in BURST:
        reserve(gift, BURST_DUE)


@in_namespace("burst")
def begin_burst() -> None:
    """Sends the first prepared gift and its postponed notification. The gift is settled two minutes later."""
    # The notification waits for half of these 20.3 seconds, and its due time is rounded to 02:56:30.4.
    cli("clock", "advance", "--to", "2031-03-05T02:56:20.300Z")
    delivery = take("gift.send")
    assert gift_of(delivery) == BURST[0], delivery
    values["settledLink"] = send(delivery)
    advance("11s")
    notify(take_many("notify.kakao", len(BURST) + 1))
    cli("clock", "advance", "--to", "2031-03-05T02:58:30Z")
    until(lambda: "gift.find" in (trigger["topic"] for trigger in call("GET", "triggers")["triggers"]))


@in_namespace("burst")
def continue_burst() -> dict[str, Any]:
    """Leaves one prepared gift announced, one being sent and two waiting. Returns the delivery of one of those two."""
    deliveries = {gift_of(delivery): delivery for delivery in take_many("gift.send", len(BURST) - 1)}
    _, announced, begun, unsettled, _ = BURST
    values["announcedLink"] = send(deliveries[announced])
    begin_send(begun)
    return deliveries[unsettled]


@in_namespace("archive")
def long_chain() -> None:
    """A cancellation that needs more than the 1,024 moves of one entry, so that a follow-up is stored."""
    schedule("{a}0", "c", "1h")
    link = {"topic": "c", "when": {"after": "1h"}}
    chain = [link | {"id": f"{{a}}{number + 1}", "dependsOn": [f"{{a}}{number}"]} for number in range(1030)]
    for items in (chain[:500], chain[500:]):
        post("batch/schedule", {"items": items})
    post("triggers/{a}0/cancel")
    until(lambda: call("GET", "triggers/{a}1030")["state"] == "TRIGGER_STATE_CANCELLED")


@in_namespace("flows")
def dependencies() -> None:
    """Leaves `load` with the output of one dependency, and waiting for the other."""
    for name in ("extract", "clean"):
        schedule(f"{name}-{{etl}}", name, "0s")
    schedule("load-{etl}", "load", "0s", dependsOn=["extract-{etl}", "clean-{etl}"])
    work("extract", {"success": {"outputText": '{"rows":42}'}})
    schedule("orphan-{etl}", "load", "0s", dependsOn=["none-{etl}"], status=(400, 404, 409))
    schedule("cancelled-{etl}", "optional", "1d")
    schedule("skipped-{etl}", "optional", "0s", dependsOn=["cancelled-{etl}"])
    schedule("anyway-{etl}", "optional", "0s", dependsOn=["cancelled-{etl}"], ignoreFailedDependencies=True)
    post("triggers/cancelled-{etl}/cancel")
    with in_namespace("vault"):
        schedule("with-output", "export", "0s")
        work("export", {"success": {"outputText": "secret of an output"}})


@in_namespace("flows")
def parents() -> None:
    """Leaves a parent that has fired, one that is open, and one that waits for a dead letter."""
    for tag, outcome in [("done", None), ("open", None), ("stuck", {"fail": {"error": "HTTP 503 for order 1000042"}})]:
        parent = f"report-{{{tag}}}"
        schedule(parent, "report", "0s", children={"waitForDeadLetters": tag == "stuck"})
        schedule(f"part-{{{tag}}}", "part", "0s", parent=parent)
        if tag != "open":
            post(f"triggers/{parent}/close-children", {"requestId": "close-1"})
        work("part", outcome)


@in_namespace("flows")
def concurrency_keys() -> None:
    """Leaves a key with a holder and a queue, and a strict key that a dead letter holds."""
    for number in (1, 2, 3):
        schedule(f"sync-{number}-{{shop}}", "sync", "0s", concurrency={"key": "shop", "limit": 1})
    work("sync")
    for number in (1, 2):
        schedule(f"post-{number}-{{books}}", "post", "0s", concurrency={"key": "books", "strict": True})
    work("post", {"fail": {"error": "the books are closed"}})


@in_namespace("flows")
def retries() -> None:
    for priority in ("low", "high"):
        schedule(f"retry-{priority}", "retry", "0s", priority=priority)
        work("retry", {"retry": {"error": "busy", "retryAfter": "2h", "atLeast": True, "noEffect": True}})
    for cause in ("throttled", "interrupted"):
        schedule(cause, cause, "0s")
        work(cause, {"snooze": {"after": "2h", "reason": cause, "cause": cause}})
    for lease in ("10m", "1m"):
        call("PATCH", "topics/retry", {"limits": {"lease": lease}})


@in_namespace("marketing")
def campaigns() -> None:
    """Leaves an ended campaign whose topic is deleted, and a running one whose shift is unfinished."""
    schedule("winter-1", "letters", "0s", labels={"campaign": "winter"})
    work("letters")
    call("PATCH", "topics/letters", {"limits": {"lease": "2m"}})
    call("DELETE", "topics/letters")
    labels = {"campaign": "spring"}
    for name, outcome in [("sent", None), ("failed", {"fail": {"error": "no such number"}})]:
        schedule(f"spring-{name}", "texts", "0s", labels=labels)
        work("texts", outcome)
    for days, name in enumerate(("kim", "lee", "park", "choi"), 3):
        schedule(f"spring-{name}", "texts", f"{days}d", labels=labels)
    post("triggers/spring-choi/cancel")
    values["shiftToken"] = post("bulk/preview", {"change": UNFINISHED_SHIFT})["token"]
    # A forwarded call changes only the first partition, like a call that is interrupted there.
    cli("cluster", "transfer-leader", "0", "--to", "1")
    change = protobuf.encode(SHIFT, protobuf.encode("texts"), protobuf.encode(30 * 60))
    request = protobuf.encode("marketing", change, values["shiftToken"])
    page = protobuf.decode(grpc("bosingak.v1.BulkService/ApplyBulk", request, "bosingak-forwarded: 1"))
    assert {1, 4} <= page.keys(), "expected a changed trigger and a next page"


@in_namespace("desk")
def corrected_gifts() -> None:
    """The link of a gift arrives at a wrong number. The gift is not sent to the right one yet."""
    put_coffee()
    reserve("corrected", "2031-03-05T02:15:00Z", phone="010-5555-0006")
    cli("clock", "advance", "--to", "2031-03-05T02:15:00Z")
    values["withdrawnLink"] = send(take("gift.send"))
    advance("5m")
    work("gift.find", result("SendFound", "corrected", 1, "message-of-corrected", package="gift"))
    post("gifts/corrected/resend", {"phone": "010-5555-0007", "reason": "case 1045", "requestId": "correct-1"})
    # The result of the notification to the wrong number removes that number from its trigger.
    notify([take("notify.sms")])


@in_namespace("festival")
def sale_options() -> None:
    options = {"closeWhenSoldOut": True, "rejectionTopic": "rejected"}
    call("PUT", "sales/pins", {**OPEN, **options, "items": [{"id": "pin", "stock": 2, "validDays": 30}]})
    values["formerCode"] = code(order("pins", "passed-on", "pin", "kim"))
    post("sales/pins/orders", {"id": "over-limit", "itemId": "pin", "userId": "kim"}, status=(409,))
    until(lambda: call("GET", "sales/pins")["items"][0]["results"]["refused"])
    order("pins", "last-pin", "pin", "lee")
    post("sales/pins/orders", {"id": "sold-out", "itemId": "pin", "userId": "han"}, status=(409,))
    until(lambda: len(call("GET", "sales/pins")["items"][0]["results"]["refused"]) == 2)
    post("sales/pins/orders/passed-on/reissue", {"userId": "park", "reason": "case 1046", "requestId": "reissue-1"})

    item = {"id": "day", "show": "day", "stock": 20, "userLimit": 20, "priceWon": 30000, "payWithin": "1h"}
    item |= {"description": "야외 공연", "duration": "150m", "topic": "order-events"}
    item["refundSteps"] = [{"daysBefore": 20, "percent": 100}, {"daysBefore": 1, "percent": 50}]
    call("PUT", "sales/stage", {**OPEN, "items": [item | {"startsAt": "2031-04-20T19:00 Asia/Seoul"}]})
    refundable_until_ms = int(datetime.fromisoformat("2031-05-31T15:00:00Z").timestamp()) * 1000
    whole_refund_only = True
    pay(order("stage", "whole-only", "day", "kim", units=2), CAPTURED, refundable_until_ms, whole_refund_only)
    cancel(pay(order("stage", "refunded-by-hand", "day", "kim")))
    refund("stage=refunded-by-hand", REFUND_REJECTED)
    post("payments/stage=refunded-by-hand/refund/resolve", {"operator": "jung", "note": "bank transfer"})
    # Tickets keep the terms of the former date.
    call("PUT", "sales/stage", {**OPEN, "items": [item | {"startsAt": "2031-03-15T19:00 Asia/Seoul"}]})

    line = {"activeMax": 1, "activeFor": "39m", "rejoinMax": 1, "restrictReads": True}
    call("PUT", "sales/queue", {**OPEN, "line": line, "items": [{"id": "poster", "stock": 1}]})
    values["rejoinToken"] = post("sales/queue/line/join", {"userId": "kim"})["token"]
    post("sales/queue/line/enter", {"userId": "kim"})


@in_namespace("festival")
def uncaptured_payment() -> None:
    """A query finds a payment authorized but not captured, so its confirmation is scheduled again."""
    pay(order("stage", "uncaptured", "day", "lee"), UNKNOWN)
    advance("1m")
    awaits_capture = True
    work("payment.query", payment_outcome("stage=uncaptured", UNKNOWN, 0, 0, False, awaits_capture))


@in_namespace("till")
def returned_gift() -> None:
    """Leaves a gift that was redeemed again after a return, and a return that has overtaken its redemption."""
    put_coffee(topic="gift-events")
    reserve("returned", "2031-03-03T11:00:00Z")
    cli("clock", "advance", "--to", "2031-03-03T11:00:00Z")
    values["returnedCode"] = accept(send(take("gift.send")))
    gift = {"code": values["returnedCode"]}
    post("redeem", gift | {"shop": "종로점", "requestId": "receipt-1"})
    post("vouchers/return", gift | {"useId": "receipt-1"})
    post("vouchers/return", gift | {"useId": "overtaken"}, status=(409,))
    post("redeem", gift | {"shop": "종로점", "requestId": "receipt-2"})
    # Unlike the other namespaces, this one has chosen to keep its gifts for ever.
    for days in (1825, 0):
        call("PUT", "gift-retention", {"keepDays": days})


@in_namespace("mail")
def emails_in_doubt() -> None:
    """A second executor resumes four e-mails, and cannot know whether they were sent. One stays in doubt."""
    names = ("reported-sent", "reported-unsent", "link-used", "in-doubt")
    put_coffee()
    for gift in names:
        reserve(gift, "2031-03-03T12:00:00Z", email=f"{gift}@example.com")
    cli("clock", "advance", "--to", "2031-03-03T12:00:00Z")
    tokens = {}
    for _ in names:
        delivery = take("gift.send")
        gift = gift_of(delivery)
        tokens[gift] = link_token_of(begin_send(gift))
        begin_send(gift, NONCE + 1)
        report(delivery, result("SendUnknown", gift, 1, "the relay cannot be queried", package="gift"))
    for gift, was_sent, state in [("reported-sent", True, "SENT"), ("reported-unsent", False, "SENDING")]:
        request = protobuf.encode("mail", gift) + protobuf.fixed64(3, NONCE) + protobuf.encode(was_sent, first=4)
        grpc("bosingak.gift.v1.GiftDeliveryService/ReportMail", request)
        assert call("GET", f"gifts/{gift}")["state"] == f"GIFT_STATE_{state}"
    accept(tokens["link-used"])


@in_namespace("outage")
def account_failure() -> None:
    """A provider accepts a message, and then fails it because of the account. The link waits to be sent again."""
    gift = "no-balance"
    put_coffee()
    reserve(gift, "2031-03-03T13:00:00Z")
    cli("clock", "advance", "--to", "2031-03-03T13:00:00Z")
    send(take("gift.send"))
    advance("5m")
    is_account_failure = True
    work("gift.find", result("SendFound", gift, NOT_SENT, f"message-of-{gift}", is_account_failure, package="gift"))


@in_namespace("cinema")
def corrected_date() -> None:
    """A show has a wrong date for less than an hour. Only the ticket that was sold meanwhile keeps its terms."""
    item = {"id": "film", "stock": 5, "priceWon": 10000}
    item["refundSteps"] = [{"daysBefore": 20, "percent": 100}, {"daysBefore": 1, "percent": 50}]

    def set_date(date: str) -> None:
        call("PUT", "sales/premiere", {**OPEN, "items": [item | {"startsAt": f"{date}T19:00 Asia/Seoul"}]})

    set_date("2031-03-15")
    pay(order("premiere", "before-mistake", "film", "kim"))
    set_date("2031-04-15")
    pay(order("premiere", "during-mistake", "film", "lee"))
    set_date("2031-03-15")


@in_namespace("repairs")
def repaired_workflows() -> None:
    """Leaves an ended parent with its child, and a trigger that waits again for a dependency that was restarted."""
    schedule("total-{ended}", "total", "0s", children={})
    schedule("count-{ended}", "count", "0s", parent="total-{ended}")
    post("triggers/total-{ended}/close-children")
    work("count", {"success": {"outputText": "42"}})
    work("total")

    build = {"id": "build-{again}", "topic": "build", "when": {"after": "0s"}}
    ship = {"id": "ship-{again}", "topic": "ship", "when": {"after": "2h"}, "dependsOn": ["build-{again}"]}
    post("batch/schedule", {"items": [build, ship]})
    work("build", {"success": {"outputText": "first build"}})
    restart = {"ifExists": "restart", "requestId": "restart-1"}
    post("batch/schedule", {"items": [build | restart, ship | restart]})
    assert call("GET", "triggers/build-{again}")["state"] != "TRIGGER_STATE_COMPLETED"

    schedule("abort-fired", "mistake", "0s")
    schedule("abort-waiting", "mistake", "5d")
    bulk(action="abort", filter={"topic": "mistake"})
    # The backoff is longer than the topic's maximum.
    schedule("long-backoff", "patient", "0s", retry={"initialBackoff": "1h"})
    work("patient", {"retry": {"error": "busy"}})


@in_namespace("repairs")
def repaired_keys() -> None:
    """A dead letter is requeued to its place in its key. That of a strict key is restarted, shifted and replaced."""
    fail = {"fail": {"error": "locked"}}
    for number in (1, 2, 3):
        schedule(f"copy-{number}-{{disk}}", "copy", "0s", concurrency={"key": "disk", "limit": 1})
    work("copy", fail)
    bulk(action="requeue", filter={"topic": "copy"})

    strict = {"key": "bank", "strict": True}
    for number in (1, 2):
        schedule(f"book-{number}-{{bank}}", "book", "0s", concurrency=strict)
    work("book", fail)
    schedule("book-1-{bank}", "book", "2h", concurrency=strict, ifExists="restart", requestId="restart-1")
    bulk(action="shift", by="30m", filter={"topic": "book"})
    schedule("book-1-{bank}", "book", "2h45m", concurrency=strict, ifExists="replace", payloadText="corrected")


@in_namespace("history")
def job_history() -> None:
    """Triggers end in every way, in topics with every level of history."""
    call("PATCH", "topics/mail", {"limits": {"history": "full"}})
    content = {"shardKey": "kim", "retry": {"maxAttempts": 20}, "traceparent": TRACE}

    def mail(name: str, after: str = "0s") -> None:
        labels = {"customer": "kim", "kind": name}
        schedule(f"{name}-{{kim}}", "mail", after, labels=labels, payloadText=f"the {name} mail", **content)

    # These share a history block.
    for name in ("welcome", "receipt", "survey"):
        mail(name)
    report_many([(delivery, {"success": {}}) for delivery in take_many("mail", 3)])
    mail("answered")
    work("mail", {"success": {"outputText": "message-1"}})
    mail("cancelled", "1d")
    post("triggers/cancelled-{kim}/cancel")
    mail("dropped")
    work("mail", {"fail": {"error": "no such mailbox"}})
    post("dead-letters/dropped-{kim}/drop")
    mail("requeued")
    work("mail", {"fail": {"error": "the mailbox is full"}})
    post("dead-letters/requeued-{kim}/requeue")
    advance("1ms")
    work("mail")
    # It has more failures than a trigger lists, and the next release adds to them.
    mail("failing")
    for number in range(1, 12):
        if number > 1:
            post("triggers/failing-{kim}/retry-now")
        work("mail", {"retry": {"error": f"timeout {number}", "retryAfter": "2h"}})

    # `reopened` keeps labels only later, which records a gap. The blocks of the last two expire before and after END.
    topics = {"texts": {"history": "labels"}, "quiet": {"history": "none"}, "reopened": {"history": "none"}}
    topics |= {"expired": {"retention": "30m"}, "expiring": {"retention": "2h"}}
    for topic, limits in topics.items():
        call("PATCH", f"topics/{topic}", {"limits": limits})
        schedule(topic, topic, "0s", labels={"customer": "lee"}, payloadText=f"work of {topic}")
        work(topic)
    call("PATCH", "topics/reopened", {"limits": {"history": "labels"}})

    with in_namespace("vault"):
        call("PATCH", "topics/letters", {"limits": {"history": "full"}})
        schedule("kept", "letters", "0s", payloadText="secret of an ended trigger")
        work("letters")


@in_namespace("timing")
def timed_attempts() -> None:
    """Attempts take two seconds. One fails with an error of more than 1,024 bytes, and is requeued a second later."""
    outcomes = {
        "first-in-run": {"success": {}},
        "second-in-run": {"success": {}},
        "with-output": {"success": {"outputText": "42"}},
        "long-error": {"fail": {"error": "연결이 끊어졌습니다. " * 50}},
    }
    for name in outcomes:
        schedule(f"{name}-{{slow}}", "slow", "0s", labels={"kind": "slow"})
    deliveries = take_many("slow", len(outcomes))
    advance("2s")
    report_many([(delivery, outcomes[delivery["id"].removesuffix("-{slow}")]) for delivery in deliveries])
    advance("1s")
    post("dead-letters/long-error-{slow}/requeue")


@in_namespace("git")
def conditional_changes() -> None:
    """Series are created only if they are new, and deleted by version. A calendar gets new days for one year."""
    monthly = {"rrule": "FREQ=MONTHLY;BYMONTHDAY=31", "start": "2031-01-31T09:00", "timeZone": "Asia/Seoul"}
    monthly["trigger"] = {"topic": "billing", "payloadText": "close the month"}
    for name in ("month-end", "pruned"):
        call("PUT", f"series/{name}?onlyIfNew=true", monthly)
    call("PUT", "series/month-end?onlyIfNew=true", monthly | {"overlap": "allow"}, status=(409, 412))
    call("DELETE", "series/month-end?expectedVersion=2", status=(409, 412))
    call("DELETE", "series/pruned?expectedVersion=1")
    call("PUT", "calendars/office", {"days": [{"date": "2031-05-02"}, {"date": "2032-05-03"}]})
    call("PUT", "calendars/office", {"year": 2031, "days": [{"date": "2031-03-31", "name": "창립기념일"}]})


@in_namespace("policies")
def topic_policies() -> None:
    """Leaves a job in its first backoff in topics with the default retry policy and with a chosen one."""
    call("PATCH", "topics/chosen", {"limits": {"retry": {"maxAttempts": 8, "initialBackoff": "10s"}}})
    call("PATCH", "topics/chosen-default", {"limits": {"retry": {"maxAttempts": 5}}})
    for topic in ("unconfigured", "paused", "chosen", "chosen-default"):
        schedule(topic, topic, "0s")
        work(topic, {"retry": {"error": "the database is down"}})
    post("topics/paused/pause-delivery", {"reason": "maintenance"})


@in_namespace("family")
def pending_children() -> None:
    """Leaves a closed parent whose children are scheduled, fired, retrying, and the parent of a pending child."""
    root = "root-{oak}"
    schedule(root, "root", "0s", children={})
    for name, after in [("scheduled", "3d"), ("fired", "0s"), ("retrying", "0s")]:
        schedule(f"{name}-{{oak}}", name, after, parent=root)
    work("retrying", {"retry": {"error": "busy", "retryAfter": "2h"}})
    schedule("branch-{oak}", "branch", "0s", parent=root, children={})
    schedule("leaf-{oak}", "leaf", "3d", parent="branch-{oak}")
    post(f"triggers/{root}/close-children")


@in_namespace("providers")
def provider_errors() -> None:
    """Stores two errors of one alarm, because the job of the first waits for its retry, and one about a template."""
    schedule("first-{talk}", "texts", "0s")
    work("texts", {"retry": {"error": "no balance", "retryAfter": "1h"}})
    for job, *codes in [("first", "NotEnoughBalance", ""), ("second", "NotEnoughBalance", ""), ("third", "", "3105")]:
        error = protobuf.encode("providers", f"{job}-{{talk}}", "solapi", *codes)
        grpc("bosingak.notification.v1.ProviderService/ReportProviderError", error)
    assert "3105" in json.dumps(call("GET", "verdict"))


@in_namespace("batch")
def stuck_series() -> None:
    """Two runs of a series complete in minutes. The third does not end, so later occurrences are skipped."""
    call("PUT", "series/stock", {"cron": "0 */6 * * *", "timeZone": "UTC", "trigger": {"topic": "stock"}})
    snooze = {"snooze": {"after": "24h", "reason": "locked"}}
    for time, outcome in [("03T18:01", None), ("04T00:02", None), ("04T06:00", snooze)]:
        cli("clock", "advance", "--to", f"2031-03-{time}:00Z")
        work("stock", outcome)


def revoked_sign_ins() -> None:
    """Writes the audit entries of a sign-out and of a changed key as a node does, because the cluster has no keys."""
    expiry_s = int(datetime.fromisoformat(END).timestamp()) + 3600
    subjects = {"SignOut": f"sign_in={expiry_s}-{'5e' * 8}", "RemoveKey": "node=1 id=park (was role=support)"}
    for method, subject in subjects.items():
        entry = protobuf.encode(1, method, subject, "", "", "OK", first=5)
        assert grpc("bosingak.admin.v1.AuditService/WriteAudit", protobuf.encode(entry)), method


def add_key(*arguments: str | Path) -> None:
    command = [binaries / "bosingak", "key", "add", *arguments]
    subprocess.run(command, env=release.standing_clock(binaries, LAST_HOUR), check=True, stdout=subprocess.DEVNULL)


def rotate_keys(out: Path) -> None:
    """Adds a payload key, a gift key that starts before BEFORE_BURST, and one that starts after END."""
    add_key("--payload", out / "payload-keys/vault.key")
    call("PATCH", "", {"sealed": True}, namespace="vault")
    schedule("rotated", "mail", "3d", namespace="vault", payloadText="secret under the second key")
    for delay in ("25m", "6h"):
        add_key("--gift", out / "gift.key", "--in", delay)


@in_namespace("keys")
def gift_under_second_key() -> None:
    put_coffee()
    reserve("rotated", END)


def unfinished_work():
    """Leaves work in flight, which the next release must finish."""
    bulk(action="skip", filter={"topic": "gift.send"})
    refund("gift-skipped")
    post("topics/gift.send/resume")
    post("users/kakao:4712/erase", {"reason": "asked for it"})

    order("shop", "unpaid", "mug", "lee")
    pay(order("shop", "unknown", "mug", "lee"), UNKNOWN)
    cancel(pay(order("shop", "refund-due", "mug", "lee")))
    for payload in ("first", "second"):
        body = {"topic": "index", "quiet": "10m", "payloadText": f"secret of the {payload} call", "requestId": payload}
        post("debounce/reindex", body, namespace="vault")

    item = {"id": "evening", "seats": [{"section": "A", "rows": 2, "seatsPerRow": 3}], "priceWon": 55000}
    steps = [{"daysBefore": 30, "percent": 100}, {"daysBefore": 7, "percent": 90}]
    item |= {"userLimit": 4, "startsAt": "2031-03-20T19:00 Asia/Seoul", "refundSteps": steps}
    call("PUT", "sales/concert", {**OPEN, "line": {"activeMax": 1, "activeFor": "10m"}, "items": [item]})
    kim = values["kimId"]
    for user in (kim, "lee", "park", "choi"):
        post("sales/concert/line/join", {"userId": user})
    post("sales/concert/line/enter", {"userId": kim})
    tickets = order("concert", "tickets", "evening", kim, seats=["A-1-1", "A-1-2", "A-1-3"])
    cancel(pay_from_wallet(tickets), seats=["A-1-3"])
    post("sales/concert/line/enter", {"userId": "lee"})
    order("concert", "seat-held", "evening", "lee", seats=["A-2-2"])
    post("sales/concert/line/leave", {"userId": "choi"})
    values["lineToken"] = post("sales/concert/line/join", {"userId": "han", "priority": True})["token"]

    with in_namespace("support"):
        reserve("unknown", "2031-03-20", phone="010-5555-0005", kind=UNKNOWN)
    post("series/manual/run-now", {"requestId": "run-2"}, namespace="office")
    schedule("last-attempt", "once", "0s", namespace="repairs", retry={"maxAttempts": 1})
    with in_namespace("theatre"):
        order("musical", "undecided", "backstage", "park")
    with in_namespace("jobs"):
        schedule("snoozed", "snoozed", "0s")
        work("snoozed", {"snooze": {"after": "12h", "reason": "not ready"}})
        # The partitions lend each other the only slot.
        call("PATCH", "topics/export", {"limits": {"maxConcurrency": 1, "ratePerSecond": 100}})
        items = [{"id": f"export-{number}", "topic": "export", "when": {"at": END}} for number in (1, 2, 3)]
        post("batch/schedule", {"items": items})
        work("export")
    advance("0s")


def record(out: Path) -> None:
    with release.cluster(binaries, out, START) as server:
        expired_sale()
        old_gifts()
        long_chain()
        cli("clock", "advance", "--to", NOW)
        for gift in ("deleted-1", "deleted-2"):
            until(lambda gift=gift: "reason" in call("GET", f"gifts/{gift}", namespace="archive", status=(200, 404)))
        for part in (users, gifts, coupons, priced_orders, series, sealed_payloads, triggers):
            part()
        for part in (shows_and_adjustments, calendars, fired_work, gift_support, unconfirmed_gift, burst):
            part()
        for part in (returned_gift, emails_in_doubt, account_failure, stuck_series):
            part()
        cli("clock", "advance", "--to", LAST_HOUR)
        for part in (dependencies, parents, concurrency_keys, retries, campaigns, corrected_gifts, sale_options):
            part()
        for part in (corrected_date, repaired_workflows, repaired_keys, job_history, revoked_sign_ins):
            part()
        for part in (conditional_changes, pending_children, timed_attempts):
            part()
        rotate_keys(out)
        cli("clock", "advance", "--to", BEFORE_BURST)
        # Only nodes that are not killed save the speeds of their topics.
        server.terminate()
        server.wait()
    # Nodes prepare no gifts on a virtual clock.
    with release.cluster(binaries, out, BEFORE_BURST, clock="real"):
        until(lambda: "prepared gifts" in (out / "LOG").read_text())
    with release.cluster(binaries, out, BEFORE_BURST):
        gift_under_second_key()
        parked_debounce()
        begin_burst()
        cli("clock", "advance", "--to", "2031-03-05T02:58:50Z")
        uncaptured_payment()
        cli("clock", "advance", "--to", END)
        topic_policies()
        provider_errors()
        unfinished_work()
        last_gift = continue_burst()
        cli("cluster", "transfer-leader", "0", "--to", "1")
        cli("cluster", "backup", out / "backup")
        # The backup flushed the tables, so these writes are only in the log.
        post("wallets/late/charge", {"chargeId": "after-backup", "amountWon": 7000})
        schedule("after-backup", "late", "30d", namespace="vault", payloadText="secret in the log only")
        # A restored cluster must derive the same link.
        with in_namespace("keys"):
            values["rotatedLink"] = send(take("gift.send"))
        # The nodes are killed before they settle this gift, and before they move this job into a history block.
        with in_namespace("history"):
            schedule("last-{kim}", "mail", "0s", labels={"customer": "kim"}, payloadText="the last mail")
            work("mail")
        with in_namespace("burst"):
            values["unsettledLink"] = send(last_gift)


if __name__ == "__main__":
    binaries, out = (Path(argument).resolve() for argument in sys.argv[1:])
    (out / "payload-keys").mkdir(parents=True)
    for key in ("payload-keys/vault.key", "gift.key"):
        (out / key).write_text(secrets.token_hex(32))
    record(out)
    (out / "values.json").write_text(json.dumps(values))
    for node in range(1, release.NODES + 1):
        for partition, entries in release.proposed_entries(out / f"node-{node}").items():
            lines = (f"{index} {entry.hex()}\n" for index, entry in sorted(entries.items()))
            (out / f"LOG-{partition}.txt").write_text("".join(lines))
