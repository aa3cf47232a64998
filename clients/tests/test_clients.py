"""Runs cases.json with the Python, asyncio, TypeScript and Rust clients on three real nodes.

A case names a call, the state `before` it, a `script` of faults (see proxy.py), and the expected
result, requests and final figures. With `gives_back`, the placement names the hold from `before`.
With `order`, the placement is an order of one line.
`make clients` builds the programs and runs this file.
"""

import json
import os
import re
import socket
import subprocess
import sys
import time
import uuid
from contextlib import ExitStack
from pathlib import Path
from urllib.parse import quote, urlencode

import pytest
from holdfast import Client, HoldfastError
from proxy import Proxy

HERE = Path(__file__).parent
ROOT = HERE.parent.parent
BUILD = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target")) / "debug"
# The tree of the clients under test. `make test-released` names that of the last release.
SOURCE = Path(os.environ.get("CLIENTS_SOURCE", ROOT))
CASES = json.loads((HERE / "cases.json").read_text())
OPENAPI = json.loads((ROOT / "docs/openapi.json").read_text())
DRIVERS = {
    # `-S` hides the installed packages.
    "python": [sys.executable, "-S", SOURCE / "clients/tests/driver.py"],
    "asyncio": [sys.executable, SOURCE / "clients/tests/driver.py", "asyncio"],
    "typescript": ["node", SOURCE / "clients/tests/driver.mjs"],
    "rust": [BUILD / "examples/client_driver"],
}
NODE_TEST = ["node", "--import", ROOT / ".ci/watchdog.mjs", "--test-reporter=spec"]
CHECKOUTS = {
    "python": [sys.executable, ROOT / "clients/python/checkout.py"],
    "typescript": ["node", ROOT / "target/typescript/checkout.js"],
}


def bound(stack):
    """Returns an address that refuses connections until the stack closes."""
    reserved = stack.enter_context(socket.socket())
    reserved.bind(("127.0.0.1", 0))
    return f"127.0.0.1:{reserved.getsockname()[1]}"


class Shop:
    """One item of a new tenant."""

    def __init__(self, nodes, total, item="x", tenant=None):
        self.tenant, self.item = tenant or uuid.uuid4().hex, item
        self.node = nodes[0].removeprefix("http://")
        self.client = Client(nodes, tenant=self.tenant, timeout=60)
        self.path = f"/v1/items/{quote(item, safe='')}"
        self.client.request("PUT", self.path, {"total": total}, key="create")

    def prepare(self, before, key):
        """Returns the hold's id, if the state has one."""
        if before == "pause":
            self.client.request("POST", f"{self.path}/pause", key="pause")
        elif before == "void":
            scope = {"item": self.item, "buyer": "ann"}
            self.client.request("POST", f"/v1/receipts/{key}/void", scope, key=key)
        elif before:
            hold = self.client.place(self.item, key=key, buyer="ann").hold.id
            if before == "ship":
                self.client.confirm(hold, key="confirm")
                self.client.ship(hold)
            elif before != "place":
                getattr(self.client, before)(hold, key=before)
            return hold
        return None

    def run(self, language, urls, calls, timeout_ms=60_000, token=None, conductor=None):
        job = {"nodes": urls, "tenant": self.tenant, "timeout_ms": timeout_ms, "calls": calls}
        if conductor:
            job["conductor"] = conductor
        source = "clients/python/package" if language == "asyncio" else "clients/python"
        env = os.environ | {"PYTHONPATH": str(SOURCE / source)}
        job = json.dumps(job | ({"token": token} if token else {})).encode()
        output = subprocess.check_output(DRIVERS[language], input=job, env=env, timeout=300)
        return json.loads(output)

    def place_all(self, language, proxy, buyers):
        options = [{"key": f"k{n}", "buyer": buyer} for n, buyer in enumerate(buyers)]
        calls = [{"call": "place", "target": self.item, "options": each} for each in options]
        return self.run(language, [proxy.url], calls)

    def place_many(self, count, buyer="many"):
        """Places holds in batches. A busy node sheds operations within an answer of status 200."""
        place = {"op": "place", "item": self.item, "quantity": 1, "buyer": buyer}
        left, deadline = [place | {"key": f"k{n}"} for n in range(count)], time.monotonic() + 60
        while left:
            assert time.monotonic() < deadline, f"{len(left)} holds are not placed"
            batch, left = left[:1_000], left[1_000:]
            answer = self.client.request("POST", "/v1/holds:batch", {"operations": batch}, key="b")
            results = zip(batch, answer["results"], strict=True)
            left = [operation for operation, result in results if result["status"] >= 500] + left

    def figures(self):
        figures = self.client.availability(self.item, linearizable=True)
        return {"held": figures["held"], "sold": figures["sold"]}


def assert_documented(request):
    paths = OPENAPI["paths"]
    [path] = [p for p in paths if re.fullmatch(re.sub(r"{\w+}", "[^/]+", p), request.path)]
    schema = paths[path]["post"]["requestBody"]["content"]["application/json"]["schema"]
    members = OPENAPI["components"]["schemas"][schema["$ref"].split("/")[-1]]["properties"]
    assert json.loads(request.body).keys() <= members.keys()


@pytest.mark.parametrize("case", CASES, ids=lambda case: case["name"])
@pytest.mark.parametrize("language", DRIVERS)
def test_case(nodes, language, case):
    shop = Shop(nodes, case.get("total", 1), case.get("item", "x"))
    key, verb = case.get("key", "key-1"), case.get("call", "place")
    hold = shop.prepare(case.get("before"), key)
    options = {"key": key, "buyer": "ann"} if verb == "place" else {"key": "key-2"}
    options |= {name: case[name] for name in ("again", "reacquire", "confirm") if name in case}
    call = {"call": verb, "target": shop.item if verb == "place" else hold, "options": options}
    if gives_back := case.get("gives_back"):
        key = options["key"] = "successor"
        returns = {"hold": hold, "quantity": 1}
        options[gives_back] = returns if gives_back == "returns" else hold
        if gives_back == "returns":
            options["confirm"] = case.get("confirm", False)
    if case.get("order"):
        call |= {"call": "place_order", "target": [{"item": shop.item}]}
    if verb == "ship":
        call["options"] = options = {}
    if verb == "count":
        row = {"item": shop.item, "state": "on-sale", "available": 1, "total": 1}
        row |= {"held": 0, "sold": 0, "shipped": 0}
        row["revision"] = shop.client.availability(shop.item, linearizable=True)["revision"]
        call |= {"target": row, "units": 7}
    if "wait_ms" in case:
        shop.client.request("PUT", shop.path, {"limit_per_buyer": 1, "waiting": {}}, key="list")
        call |= {"call": "place_or_wait", "options": options | {"wait_ms": case["wait_ms"]}}
    timeout_ms = case.get("timeout_ms", 60_000)
    with Proxy(shop.node, case["script"], case.get("voids_pass")) as proxy, ExitStack() as stack:
        urls = {"proxy": proxy.url, "node": nodes[0], "dead": f"http://{bound(stack)}"}
        urls = [urls[name] for name in case.get("nodes", ["proxy"])]
        [result] = shop.run(language, urls, [call], timeout_ms)
        for request in proxy.late:
            restock = {"delta": 1, "reason": "restock"}
            shop.client.request("POST", f"{shop.path}/adjustments", restock, key="restock")
            proxy.forward(request)

    keeper = {"order": "true"} if case.get("order") else {"item": shop.item}
    scope = urlencode(keeper | {"buyer": "ann"}, quote_via=quote)
    receipt = shop.client.request("GET", f"/v1/receipts/{quote(key, safe='')}?{scope}")
    verbs = [request.path.split("/")[-1].replace("holds", "place") for request in proxy.requests]
    seen = result | shop.figures() | {"requests": verbs, "receipt": receipt["state"]}
    expected = {"sold": 0} | case["expect"]
    assert {name: seen.get(name) for name in expected} == expected, result
    if result["outcome"] == "unknown":
        assert (result["key"] or "") == options.get("key", "")
    assert len({(request.path, request.body) for request in proxy.requests}) == len(set(verbs))
    for request in proxy.requests:
        assert request.headers.get("idempotency-key") == options.get("key")
        assert 1 <= int(request.headers["holdfast-deadline-ms"]) <= timeout_ms / 3
        assert_documented(request)


@pytest.mark.parametrize("script", [["pass"], ["lose-answer"] * 3 + ["break", "pass"]], ids=len)
@pytest.mark.parametrize("language", DRIVERS)
def test_simultaneous_callers_share_batches_and_get_their_own_answers(nodes, language, script):
    shop, buyers = Shop(nodes, 60), [f"buyer-{n}" for n in range(100)]
    with Proxy(shop.node, script) as proxy:
        results = shop.place_all(language, proxy, buyers)
    assert any(request.path == "/v1/holds:batch" for request in proxy.requests)
    assert [result["outcome"] for result in results].count("held") == 60 == shop.figures()["held"]
    for buyer, result in zip(buyers, results, strict=True):
        assert result.get("reason") == "sold-out" or result["hold"]["buyer"] == buyer


@pytest.mark.parametrize("callers", [1, 30], ids=["single", "batched"])
@pytest.mark.parametrize("language", DRIVERS)
def test_buyer_over_the_limit_learns_the_wait_without_a_retry(nodes, language, callers):
    shop = Shop(nodes, 9)
    limit = {"buyer_attempts_per_minute": 1}
    shop.client.request("PUT", f"/admin/v1/tenants/{shop.tenant}", limit, key="limit")
    shop.client.place("x", key="first", buyer="ann")
    options = [{"key": f"k{n}", "buyer": "ann"} for n in range(callers)]
    calls = [{"call": "place", "target": "x", "options": each} for each in options]
    with Proxy(shop.node, ["pass"]) as proxy:
        results = shop.run(language, [proxy.url], calls, timeout_ms=20_000)
    assert {each["reason"] for each in results} == {"too-many-requests"}
    assert all(20 < each["retry_after_s"] <= 60 for each in results)
    paths = [request.path for request in proxy.requests]
    assert paths.count("/v1/items/x/holds") == callers
    assert ("/v1/holds:batch" in paths) == (callers > 1)


@pytest.mark.parametrize("language", DRIVERS)
def test_wait_for_events_may_outlast_both_timeouts(nodes, language):
    shop = Shop(nodes, 1)
    after = shop.client.request("GET", "/v1/events?after=now")["next"]
    path, started = f"/v1/events?after={after}&wait_ms=1600&type=hold", time.monotonic()
    [page] = shop.run(language, nodes, [{"call": "get", "target": path, "options": {}}], 1_500)
    assert page["events"] == []
    assert time.monotonic() - started >= 1.6


@pytest.mark.parametrize("language", ["python", "asyncio", "typescript"])
def test_bad_value_refuses_only_its_own_caller(nodes, language):
    shop, buyers = Shop(nodes, 100), ["ann"] * 10 + ["b" * 1_100_000, "", "\ud800"] + ["bob"] * 10
    with Proxy(shop.node, ["pass"]) as proxy:
        outcomes = [result["outcome"] for result in shop.place_all(language, proxy, buyers)]
    assert outcomes == ["held"] * 10 + ["refused"] * 3 + ["held"] * 10


@pytest.mark.parametrize("language", CHECKOUTS)
def test_checkout_of_the_page_sells_once(nodes, language):
    [source] = (ROOT / "clients" / language).glob("checkout.*")
    assert source.read_text() in source.with_name("README.md").read_text()
    shop = Shop(nodes, 1, item=language, tenant="default")
    for order, expected in [("o1", "sold"), ("o1", "sold"), ("o2", "not sold: sold-out")]:
        command = [*CHECKOUTS[language], ",".join(nodes), shop.item, f"fan-of-{shop.item}", order]
        assert subprocess.check_output(command, text=True).strip() == expected
    assert shop.figures() == {"held": 0, "sold": 1}


def test_unanswered_change_without_a_key_is_not_repeated():
    with Proxy(None, ["break"]) as proxy, pytest.raises(HoldfastError, match="outcome-unknown"):
        Client(proxy.url).request("POST", "/admin/v1/nodes", {})
    assert len(proxy.requests) == 1
