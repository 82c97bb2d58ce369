#!/usr/bin/env python3
"""Checks one assumption of the gift executor at your own account with a provider. Exits with 0 if it holds.

It sends real messages. docs/commerce/provider-checks.md describes the checks. It needs only Python 3.11.
"""

import argparse
import base64
import hmac
import json
import secrets
import ssl
import sys
import time
import tomllib
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any, NoReturn
from urllib.error import HTTPError
from urllib.parse import quote, urlencode
from urllib.request import Request, urlopen

Json = dict[str, Any]

TEXT = "Bosingak test message"
REPLACEMENT_WAIT_S = 300
PAYMENT_WON = 1000


def fail(reason: str) -> NoReturn:
    sys.exit(f"FAILED: {reason}")


def timestamp(minutes_from_now: int = 0) -> str:
    return (datetime.now(UTC) + timedelta(minutes=minutes_from_now)).strftime("%Y-%m-%dT%H:%M:%SZ")


class Account:
    """One provider's section of the executor's settings."""

    def __init__(self, file: Path, section: str, base_url: str) -> None:
        self.folder = file.parent
        self.all_settings = tomllib.loads(file.read_text("utf-8-sig"))
        self.settings = self.all_settings[section]
        self.base_url = self.settings.get("base_url", base_url).rstrip("/")

    def secret(self, key: str) -> str:
        return Path(self.folder, self.settings[key]).read_text("utf-8-sig").strip()

    def request(self, path: str, headers: dict[str, str], body: Json | None, may_reject: bool = False) -> Any:
        request = Request(self.base_url + path, None if body is None else json.dumps(body).encode())
        for name, value in (headers | {"Content-Type": "application/json"}).items():
            request.add_unredirected_header(name, value)
        ca_file = self.settings.get("ca_file")
        context = ssl.create_default_context(cafile=ca_file and self.folder / ca_file)
        try:
            with urlopen(request, timeout=60, context=context) as response:
                return json.load(response)
        except HTTPError as error:
            if may_reject and error.code < 500:
                return json.load(error)
            fail(f"{path.partition('?')[0]}: HTTP {error.code}: {error.read().decode(errors='replace')}")


class Solapi(Account):
    def __init__(self, file: Path) -> None:
        super().__init__(file, "solapi", "https://api.solapi.com")

    def call(self, path: str, body: Json | None = None) -> Any:
        date, salt = timestamp(), secrets.token_hex(16)
        signature = hmac.new(self.secret("api_secret_file").encode(), (date + salt).encode(), "sha256").hexdigest()
        key = f"HMAC-SHA256 apiKey={self.settings['api_key']}, date={date}, salt={salt}, signature={signature}"
        return self.request(f"/messages/v4/{path}", {"Authorization": key}, body)

    def message(self, to: str, **fields: Any) -> Json:
        """Returns an SMS with a new tag, or with `fields` another kind of message."""
        sender = "".join(filter(str.isdigit, self.settings["sender"].replace("+82", "0")))
        tag = {"bosingakTag": secrets.token_hex(16)}
        return {"to": to, "from": sender, "type": "SMS", "customFields": tag, "autoTypeDetect": False} | fields

    def send(self, *messages: Json) -> list[str]:
        """Returns the ids of the messages, which the response must identify by their tags."""
        response = self.call(
            "send-many/detail", {"messages": messages, "allowDuplicates": True, "showMessageList": True}
        )
        if response["failedMessageList"]:
            fail(f"SOLAPI rejected a message: {json.dumps(response['failedMessageList'], ensure_ascii=False)}")
        ids = {tag_of(result): result["messageId"] for result in response["messageList"]}
        if set(ids) != {tag_of(message) for message in messages}:
            fail("the response to a send does not have the customFields of each message")
        return [ids[tag_of(message)] for message in messages]

    def listed(self, **query: object) -> dict[str, Json]:
        return dict(self.call(f"list?{urlencode(query)}")["messageList"])

    def search(self, message: Json) -> list[Json]:
        """Returns the listed messages that have the number and the tag of this one."""
        period = {"dateType": "CREATED", "startDate": timestamp(-11), "endDate": timestamp(11)}
        page = self.listed(**period, limit=500, to=message["to"])
        return [found for found in page.values() if tag_of(found) == tag_of(message)]

    def settle_s(self) -> float:
        return float(self.all_settings.get("settle_ms", self.settings.get("timeout_ms", 10_000) + 5_000)) / 1000


def tag_of(message: Json) -> str | None:
    return (message.get("customFields") or {}).get("bosingakTag")


def wait_for(condition: Callable[[], bool], seconds: float, failure: str, started: float | None = None) -> float:
    """Returns the seconds from the start until the condition was seen to hold."""
    started = started or time.monotonic()
    while True:
        holds, elapsed = condition(), time.monotonic() - started
        if elapsed > seconds:
            fail(f"{failure} within {seconds:g} s")
        if holds:
            return elapsed
        time.sleep(1)


def solapi_ids(arguments: argparse.Namespace) -> str:
    solapi = Solapi(arguments.settings)
    ids = solapi.send(*(solapi.message(arguments.phone, text=f"{TEXT} {number}") for number in (1, 2)))
    # If the filter were ignored, both single lookups would return the same message.
    for wanted in (ids, ids[:1], ids[1:]):

        def is_listed(wanted: list[str] = wanted) -> bool:
            return set(solapi.listed(messageIds=json.dumps(wanted, separators=(",", ":")), limit=len(wanted))) == {
                *wanted
            }

        wait_for(is_listed, solapi.settle_s(), f"messageIds did not return exactly {wanted}")
    group = solapi.listed(messageIds=json.dumps(ids[:1]), limit=1)[ids[0]]["groupId"]
    status = solapi.call(f"groups/{quote(group)}")["status"]
    if status == "FAILED":
        fail("the group of the messages has failed: check the account's balance and daily quota")
    return f"messageIds returns the named messages, and their group has the status {status}"


def solapi_search(arguments: argparse.Namespace) -> str:
    solapi = Solapi(arguments.settings)
    abroad = {"country": arguments.country} if arguments.country else {}
    message, started = solapi.message(arguments.phone, text=TEXT, **abroad), time.monotonic()
    solapi.send(message)
    seconds = wait_for(lambda: bool(solapi.search(message)), solapi.settle_s(), "no search found the message", started)
    return f"a search found the message after {seconds:.1f} s, and settle_ms allows {solapi.settle_s():g} s"


def solapi_replacement(arguments: argparse.Namespace) -> str:
    solapi = Solapi(arguments.settings)
    template = solapi.all_settings["templates"]["gift"]["ko"]
    fields = template.get("variables", {})
    link = arguments.link.split("://", 1)[-1]
    options = {"pfId": solapi.settings["kakao_pf_id"], "templateId": template["id"], "disableSms": False}
    options["variables"] = {f"#{{{name}}}": link if field == "link" else "test" for name, field in fields.items()}
    if "link" not in fields.values():
        button = {"buttonType": "WL", "buttonName": "선물 받기", "linkMo": arguments.link, "linkPc": arguments.link}
        options["buttons"] = [button]
    text = solapi.message(arguments.phone, text=TEXT)
    message = solapi.message(
        arguments.phone, type="ATA", kakaoOptions=options, customFields=text["customFields"], replacements=[text]
    )
    solapi.send(message)

    def is_replaced() -> bool:
        # The SMS may be a second message, or the same one: with a new type, or still as ATA with `replacement`.
        delivered = [found for found in solapi.search(message) if found.get("statusCode") == "4000"]
        if any(found["type"] == "ATA" and found.get("replacement") is not True for found in delivered):
            fail("the message is listed as delivered by KakaoTalk. Block your channel on that phone, and try again")
        return bool(delivered)

    seconds = wait_for(is_replaced, REPLACEMENT_WAIT_S, "no delivered text message was listed with the tag")
    return f"the replacement was listed with its tag after {seconds:.1f} s. The phone must have one SMS: {TEXT}"


def solapi_reads(arguments: argparse.Namespace) -> str:
    solapi = Solapi(arguments.settings)
    limit, started = solapi.settings.get("read_calls_per_5s", 20), time.monotonic()
    # Two windows, at the executor's pace.
    calls, interval = 2 * limit, 5 / (limit * 0.9)
    for call in range(calls):
        time.sleep(max(0, started + call * interval - time.monotonic()))
        solapi.listed(limit=1)
    seconds = time.monotonic() - started
    if seconds > (calls + 1) * interval:
        fail(f"{calls} reads took {seconds:.1f} s, which is too slow to reach the limit")
    return f"{calls} reads in {seconds:.1f} s were not throttled"


def toss_refunds(arguments: argparse.Namespace) -> str:
    toss = Account(arguments.settings, "toss", "https://api.tosspayments.com")
    secret = toss.secret("secret_key_file")
    if not secret.startswith("test_"):
        fail("secret_key_file: expected a test key, because this check captures a payment")
    authorization = {"Authorization": "Basic " + base64.b64encode(f"{secret}:".encode()).decode()}
    payment, run = f"/v1/payments/{quote(arguments.payment_key, safe='')}", secrets.token_hex(8)

    def post_twice(path: str, body: Json, balance: int) -> None:
        """Repeats a call with its idempotency key, as the executor does after a lost response."""
        for _ in range(2):
            # Toss Payments rejects calls about one payment that follow each other closely.
            time.sleep(3)
            toss.request(path, authorization | {"Idempotency-Key": f"{run}-{balance}"}, body)
            found = toss.request(payment, authorization, None)["balanceAmount"]
            if found != balance:
                fail(f"{path}: the balance is {found} won instead of {balance}")

    capture = {"paymentKey": arguments.payment_key, "orderId": arguments.order_id, "amount": PAYMENT_WON}
    status = toss.request(payment, authorization, None)["status"]
    if status != "IN_PROGRESS":
        fail(f"the authorized payment is {status} instead of IN_PROGRESS")
    post_twice("/v1/payments/confirm", capture, PAYMENT_WON)
    time.sleep(3)
    new_key = authorization | {"Idempotency-Key": f"{run}-again"}
    code = toss.request("/v1/payments/confirm", new_key, capture, may_reject=True).get("code", "a success")
    if code not in ("ALREADY_PROCESSED_PAYMENT", "ALREADY_COMPLETED_PAYMENT", "NOT_FOUND_PAYMENT_SESSION"):
        fail(f"a second capture with a new idempotency key got {code} instead of ALREADY_PROCESSED_PAYMENT")
    refund = {"cancelReason": "test", "refundableAmount": PAYMENT_WON, "cancelAmount": 300}
    post_twice(f"{payment}/cancel", refund, PAYMENT_WON - 300)
    post_twice(f"{payment}/cancel", {"cancelReason": "test", "refundableAmount": PAYMENT_WON - 300}, 0)
    return "a repeated capture, partial refund and full refund each took effect once"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("settings", type=Path, help="the file of bosingak-executor --gift")
    checks = parser.add_subparsers(required=True)

    def add(check: Callable[[argparse.Namespace], str], has_phone: bool = True) -> argparse.ArgumentParser:
        command = checks.add_parser(check.__name__.replace("_", "-"))
        command.set_defaults(check=check)
        if has_phone:
            command.add_argument(
                "phone", type=lambda text: text.replace("-", ""), help="your number, without a calling code"
            )
        return command

    add(solapi_ids)
    add(solapi_search).add_argument("--country", help="the calling code of a number outside Korea, such as 1")
    command = add(solapi_replacement)
    command.add_argument("link", help="a URL that the template's button allows, such as your gift.link_base")
    add(solapi_reads, has_phone=False)
    command = add(toss_refunds, has_phone=False)
    command.add_argument("order_id", help=f"the orderId of a payment of {PAYMENT_WON} won that the widget authorized")
    command.add_argument("payment_key")

    arguments = parser.parse_args()
    try:
        print(f"passed: {arguments.check(arguments)}")
    except KeyError as error:
        fail(f"{error} is missing from {arguments.settings}, or from the provider's response")
    except (OSError, ValueError) as error:
        fail(str(error))


if __name__ == "__main__":
    main()
