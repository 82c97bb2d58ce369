#!/usr/bin/env python3
"""Records the log, the data directory and the backup of a release: record.py BINARIES OUT.

Runs one node of the programs in BINARIES on a virtual clock, creates records of every kind over HTTP, takes a backup,
writes a little more and kills the node. OUT then holds:

    data/                    the data directory: tables, and a log with entries that are not in the tables yet
    backup/                  the backup
    gift.key, payload-keys/  keys that were generated for this recording
    values.json              ids, tokens and codes that the release issued, for the recorded requests

Release 0.2.0 (commit e704b17) was recorded as follows. For a later release, extend this script, move START and NOW
into the future, and use the next number in the file names.

    server/tests/golden/record.py BINARIES OUT
    eval "$(./dev env)" && cargo build --workspace --example take_log
    "$CARGO_TARGET_DIR/debug/examples/take_log" OUT/data
    for n in 0 1; do mv OUT/data.$((1024 + n)).txt domain/tests/golden/log/business-$n.2.txt; done
    GOLDEN=write ./dev t domain released
    GOLDEN=write RECORDING=OUT ./dev t server release_2

Run the last two steps with the product code of the release. They add the expected rows and replies to the logs, pack
OUT into recording.2.txt, and add the answers to the request files.
"""

import base64
import json
import secrets
import subprocess
import sys
import time
import urllib.error
import urllib.parse
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

# A virtual clock starts at the real time and only moves forward, so these must be in the future while recording.
# The tests set their clock to the end of the recording (NOW plus two days), whatever the real date is.
START = "2030-01-01T00:00:00Z"
NOW = "2031-03-03T03:00:00Z"
OPEN = {"opensAt": "2031-03-01T12:00 Asia/Seoul", "closesAt": "2031-04-30T12:00 Asia/Seoul"}
TRACE = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"
PASSWORD = "종이 울리면 열어요"
CAPTURED, DECLINED, NOT_REACHED, UNKNOWN = 1, 2, 3, 4
REFUNDED, REFUND_REJECTED = 1, 2

address = ""
values = {}
opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def call(method, path, body=None, namespace="default", status=(200, 201)):
    url = f"http://{address}/v1/namespaces/{namespace}/{urllib.parse.quote(path)}".rstrip("/")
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


def cli(*arguments):
    subprocess.run([binaries / "bosingak", "--address", address, *arguments], check=True, stdout=subprocess.DEVNULL)


def advance(duration):
    cli("clock", "advance", duration)


def until(condition):
    deadline = time.monotonic() + 30
    while not condition():
        assert time.monotonic() < deadline, "timed out"
        time.sleep(0.05)


def result(name, *fields):
    """Returns a successful outcome with a protobuf message. The fields are numbered from 1."""

    def varint(number):
        return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)

    data = b""
    for number, field in enumerate(fields, 1):
        if isinstance(field, str):
            data += varint(number << 3 | 2) + varint(len(field.encode())) + field.encode()
        else:
            data += varint(number << 3) + varint(field)
    value = base64.b64encode(data).decode()
    return {"success": {"result": {"typeUrl": f"type.googleapis.com/bosingak.payment.v1.{name}", "value": value}}}


def work(topic, outcome=None, **options):
    """Takes the only due trigger of a topic and reports an outcome, by default a success."""
    poll = {"executor": "recorder", "topics": [topic], "max": 10, "wait": "10s"}
    (delivery,) = post("work/poll", poll, **options)["deliveries"]
    report = {name: delivery[name] for name in ("id", "generation", "attempt", "token", "partition")}
    report |= outcome or {"success": {}}
    (verdict,) = post("work/complete", {"executor": "recorder", "outcomes": [report]}, **options)["results"]
    assert verdict["verdict"] == "OUTCOME_VERDICT_ACCEPTED", verdict


def payment_outcome(payment, kind, won):
    error = "REJECT_CARD_PAYMENT" if kind == DECLINED else ""
    return result("PaymentOutcome", payment, kind, won if kind == CAPTURED else 0, "카드", error)


def with_payment(path, body, payment, kind, won):
    """Makes a call that waits for the payment provider, and answers for the provider."""
    with ThreadPoolExecutor() as pool:
        answer = pool.submit(post, path, body, status=(503,) if kind == NOT_REACHED else (200, 201))
        work("payment.confirm", payment_outcome(payment, kind, won))
        return answer.result()


def refund(payment, kind=REFUNDED, part=0):
    error = "NOT_CANCELABLE_PAYMENT" if kind == REFUND_REJECTED else ""
    work("payment.refund-part" if part else "payment.refund", result("RefundOutcome", payment, kind, error, part))


def order(sale, name, item, user, **fields):
    return post(f"sales/{sale}/orders", {"id": name, "itemId": item, "userId": user, **fields})["order"]


def pay(placed, kind=CAPTURED):
    payment, won = placed["paymentOrderId"], placed["priceWon"]
    path = f"sales/{placed['saleId']}/orders/{placed['id']}/pay"
    return with_payment(path, {"paymentKey": f"key-of-{payment}", "amountWon": won}, payment, kind, won).get("order")


def pay_from_wallet(placed):
    body = {"provider": "wallet", "amountWon": placed["priceWon"]}
    return post(f"sales/{placed['saleId']}/orders/{placed['id']}/pay", body)["order"]


def cancel(placed, **fields):
    post(f"sales/{placed['saleId']}/orders/{placed['id']}/cancel", fields)
    advance("0s")


def code(placed):
    return placed["vouchers"][0]["code"]


def schedule(name, topic, after, namespace="default", status=(200, 201), **fields):
    body = {"id": name, "topic": topic, "when": {"after": after}, **fields}
    post("triggers", body, namespace=namespace, status=status)


def bulk(**change):
    post("bulk", {"change": change, "token": post("bulk/preview", {"change": change})["token"]})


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
    call("PUT", "products/coffee", {"name": "아메리카노", "brand": "별다방", "priceWon": 4500, "onSale": True})
    for gift, sender, day in [
        ("gift-reserved", values["kimId"], "2031-03-06"),
        ("gift-erased", values["erasedId"], "2031-03-06"),
        ("gift-skipped", "lee", "2031-03-04"),
    ]:
        body = {
            "id": gift,
            "productId": "coffee",
            "sender": {"id": sender, "name": "김보신"},
            "recipient": {"name": "이종각", "phone": "010-3333-4444"},
            "message": "축하해",
            "send": {"date": day},
            "payment": {"paymentKey": f"key-of-{gift}", "amountWon": 4500},
        }
        with_payment("gifts", body, gift, CAPTURED, 4500)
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
    advance("0s")


def record(out):
    cli("clock", "advance", "--to", START)
    expired_sale()
    cli("clock", "advance", "--to", NOW)
    for part in (users, gifts, coupons, priced_orders, series, sealed_payloads, triggers):
        part()
    advance("2d")
    unfinished_work()
    cli("cluster", "backup", out / "backup")
    # The backup flushed the tables, so these writes are only in the log.
    post("wallets/late/charge", {"chargeId": "after-backup", "amountWon": 7000})
    schedule("after-backup", "late", "30d", namespace="vault", payloadText="secret in the log only")


if __name__ == "__main__":
    binaries, out = (Path(argument).resolve() for argument in sys.argv[1:])
    ready = out / "ready.json"
    (out / "payload-keys").mkdir(parents=True)
    (out / "payload-keys/vault.key").write_text(secrets.token_hex(32))
    settings = [
        "cluster.partitions=2",
        "canary.interval=0ms",
        "storage.log_segment=1MiB",
        "proposer.entry_bytes_max=128KiB",
        f"payload.key_directory={out / 'payload-keys'}",
    ]
    command = [binaries / "bosingakd", "dev", "--nodes", "1", "--clock", "virtual", "--port", "0", "--data", out]
    server = subprocess.Popen([*command, "--ready-file", ready, *(f"--set={setting}" for setting in settings)])
    try:
        until(ready.exists)
        address = json.loads(ready.read_text())["client"]
        record(out)
    finally:
        server.kill()
        server.wait()
    ready.unlink()
    (out / "node-1").rename(out / "data")
    (out / "values.json").write_text(json.dumps(values))
