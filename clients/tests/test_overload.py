"""The clients spare a node that is overloaded, and leave one that has vanished.

A driver's attempt has a third of its timeout, and waits 0.3 of that before it sends a probe.
"""

import json
import socket
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress

import pytest
from holdfast import Json
from pause import BATCH, Answer, Conductor
from proxy import Proxy, Request, problem
from test_bursts import adjustments
from test_clients import DRIVERS, Shop
from test_stock import eventually

TOKENS_MAX = 100
TOKENS_PER_SECOND = 10
DIALS_MAX = 4
SHED = problem(503, "overloaded", detail="scripted")
each_language = pytest.mark.parametrize("language", DRIVERS)


@pytest.fixture
def shop(shop_node: list[str]) -> Shop:
    return Shop(shop_node, 100)


def in_wave(wave: int, calls: list[Json]) -> list[Json]:
    return [call | {"wave": wave} for call in calls]


def of_many_items(count: int) -> list[Json]:
    """Returns calls that share neither a batch nor the slots of a subject."""
    return [call | {"target": f"x{n}"} for n, call in enumerate(adjustments(count))]


def checkout(key: str, item: str = "x", paid: bool = True) -> Json:
    purchase = {"buyer": "ann", "lines": [{"item": item}]}
    options = {"key": key, "paid": paid, "charge": True}
    return {"call": "checkout", "target": purchase, "options": options}


def outcomes(results: list[Json]) -> list[str]:
    return [result["outcome"] for result in results]


def silent_node(shop: Shop) -> Proxy:
    return Proxy(shop.node, ["silence"], read_script=["silence"])


class FailingNode(Proxy):
    """Fails each adjustment until `resume` is set, and any other request eight times."""

    def __init__(self, node: str) -> None:
        self.tries: Counter[tuple[str, str | None]] = Counter()
        super().__init__(node, ["pass"])

    def forward(self, request: Request) -> Answer:
        call = request.path, request.headers.get("idempotency-key")
        with self.lock:
            self.tries[call] += 1
            passes = self.tries[call] > 8
        if self.resume.is_set() or (passes and not request.path.endswith("/adjustments")):
            return super().forward(request)
        return 503, json.dumps(problem(503, "not-serving")).encode(), {}


class SheddingNode(Proxy):
    """Sheds the requests whose path has this ending, and each operation of a batch."""

    def __init__(self, node: str, ending: str) -> None:
        self.ending = ending
        super().__init__(node, ["pass"])

    def forward(self, request: Request) -> Answer:
        if request.path == BATCH:
            count = len(json.loads(request.body)["operations"])
            results = [{"status": 503, "problem": SHED}] * count
            return 200, json.dumps({"results": results}).encode(), {}
        if request.path.endswith(self.ending):
            return 503, json.dumps(SHED).encode(), {"retry-after": "1"}
        return super().forward(request)


class ForgetfulFirewall(Proxy):
    """Lets `count` connections open, and after `forget` drops everything that they carry."""

    def __init__(self, node: str, count: int) -> None:
        self.all_open = threading.Barrier(count)
        # Each connection has a thread of its own.
        self.known: set[threading.Thread] = set()
        self.has_forgotten = threading.Event()
        # The keys of the dropped changes.
        self.dropped: list[str] = []
        super().__init__(node, ["pass"])

    def forward(self, request: Request) -> Answer:
        if not self.has_forgotten.is_set():
            self.known.add(threading.current_thread())
            if len(self.requests) <= self.all_open.parties:
                with suppress(threading.BrokenBarrierError):
                    self.all_open.wait(1)
        elif threading.current_thread() in self.known:
            if request.method == "POST":
                self.dropped.append(request.headers["idempotency-key"])
            self.resume.wait()
            raise ConnectionError
        return super().forward(request)


@each_language
def test_crowd_retries_within_the_budget(shop: Shop, language: str) -> None:
    with Proxy(shop.node, ["503 not-serving"]) as node:
        results = shop.run(language, [node.url], adjustments(100), timeout_ms=1_500)
    assert set(outcomes(results)) <= {"refused", "unknown"}
    # A slowed call tries after a half, three quarters and eleven twelfths of this timeout.
    assert len(node.requests) <= 100 * 4 + TOKENS_MAX + 3 * TOKENS_PER_SECOND


@each_language
def test_empty_budget_ends_no_call_and_slows_none_that_settles(shop: Shop, language: str) -> None:
    shop.client.put_item("none", {"total": 0})
    settling = [checkout("paid"), checkout("refunded", "none")]
    for verb in ("confirm", "release", "extend"):
        hold = shop.prepare("place", verb)
        settling.append({"call": verb, "target": hold, "options": {"key": "change"}})
    calls = in_wave(0, adjustments(60)) + in_wave(1, settling)
    with FailingNode(shop.node) as node:
        steps = {
            "/begin/1": lambda: eventually(lambda: len(node.requests), lambda seen: seen >= 160),
            "/end/1": node.resume.set,
        }
        with Conductor(steps) as conductor:
            results = shop.run(language, [node.url], calls, 8_000, conductor=conductor.url)
    assert outcomes(results) == ["adjusted"] * 60 + ["sold", "not-sold", "done", "done", "done"]


@each_language
def test_paused_item_takes_no_tokens(shop: Shop, language: str) -> None:
    with Proxy(shop.node, ["503 item-paused"] * 300 + ["pass"]) as node:
        results = shop.run(language, [node.url], adjustments(40), timeout_ms=4_000)
    assert set(outcomes(results)) == {"adjusted"}


@each_language
def test_retry_after_a_reset_waits(shop: Shop, language: str) -> None:
    with Proxy(shop.node, ["break", "break", "pass"]) as node:
        assert outcomes(shop.run(language, [node.url], adjustments(1))) == ["adjusted"]
    first, second, third = node.request_times
    assert min(second - first, third - second) >= 0.045


@each_language
def test_slow_node_gets_few_handshakes_at_one_time(shop: Shop, language: str) -> None:
    # A dial lasts until the attempt's end.
    dial_seconds = 0.4
    began: list[float] = []
    with (
        Conductor({"/begin/0": lambda: began.append(time.monotonic())}) as conductor,
        ThreadPoolExecutor(1) as pool,
        ExitStack() as sockets,
    ):
        listener = sockets.enter_context(socket.create_server(("127.0.0.1", 0), backlog=512))
        urls = [f"https://127.0.0.1:{listener.getsockname()[1]}"]
        calls = in_wave(0, of_many_items(120))
        job = pool.submit(shop.run, language, urls, calls, 1_500, conductor=conductor.url)
        listener.settimeout(60)
        sockets.enter_context(listener.accept()[0])
        dials = 1
        time.sleep(0.1)
        listener.setblocking(False)
        with suppress(BlockingIOError):
            while True:
                sockets.enter_context(listener.accept()[0])
                dials += 1
        turns = 1 + (time.monotonic() - began[0]) // dial_seconds
    assert dials <= DIALS_MAX * turns
    assert len(job.result()) == 120


@each_language
def test_one_timeout_discards_all_idle_connections(shop: Shop, language: str) -> None:
    calls = adjustments(10)
    calls = in_wave(0, calls[:6]) + in_wave(1, calls[6:7]) + in_wave(2, calls[7:])
    timed_out = threading.Event()
    with ForgetfulFirewall(shop.node, 6) as node:
        steps = {
            "/end/0": node.has_forgotten.set,
            "/begin/1": lambda: node.has_forgotten.wait(60),
            "/end/1": timed_out.set,
            "/begin/2": lambda: timed_out.wait(60),
        }
        with Conductor(steps) as conductor:
            results = shop.run(language, [node.url], calls, 3_000, conductor=conductor.url)
        node.resume.set()
    assert set(outcomes(results)) == {"adjusted"}
    assert node.dropped == ["k6"]


@each_language
def test_call_leaves_a_vanished_node_early_and_does_not_return(shop: Shop, language: str) -> None:
    with (
        silent_node(shop) as vanished,
        Proxy(shop.node, ["503 not-serving", "pass"]) as second,
        Proxy(shop.node, ["503 not-serving"]) as third,
    ):
        nodes = [vanished, second, third]
        results = shop.run(language, [it.url for it in nodes], adjustments(1), timeout_ms=9_000)
    assert outcomes(results) == ["adjusted"]
    assert [len(node.requests) for node in nodes] == [1, 2, 1]
    assert [node.reads for node in nodes] == [["/livez"], ["/livez"], []]
    assert second.request_times[0] - vanished.request_times[0] < 3


@each_language
def test_node_after_a_stall_is_probed_at_once(shop: Shop, language: str) -> None:
    with (
        Proxy(shop.node, ["504 outcome-unknown"]) as follower,
        Proxy(shop.node, ["stall"], read_script=["break"]) as vanished,
        Proxy(shop.node, ["pass"]) as healthy,
    ):
        urls = [follower.url, vanished.url, healthy.url]
        assert outcomes(shop.run(language, urls, adjustments(1))) == ["adjusted"]
        vanished.resume.set()
    # Without the stall, the probe would follow after 6 s.
    assert vanished.read_times[0] - follower.request_times[0] < 5


@pytest.mark.parametrize("probes", ["pass", "break"], ids=["answers probes", "nobody answers"])
@each_language
def test_slow_node_keeps_its_call(shop: Shop, language: str, probes: str) -> None:
    with (
        Proxy(shop.node, ["stall"], read_script=[probes]) as slow,
        Proxy(shop.node, ["pass"], read_script=["pass" if probes == "pass" else "break"]) as other,
        ThreadPoolExecutor(1) as pool,
    ):
        job = pool.submit(shop.run, language, [slow.url, other.url], adjustments(1), 7_500)
        eventually(lambda: slow.reads, bool)
        time.sleep(0.3)
        slow.resume.set()
    assert outcomes(job.result()) == ["adjusted"]
    assert (len(slow.requests), len(other.requests), slow.reads) == (1, 0, ["/livez"])


@each_language
def test_crowd_shares_probes_and_leaves_within_the_budget(shop: Shop, language: str) -> None:
    began: list[float] = []
    with (
        silent_node(shop) as silent,
        Proxy(shop.node, ["409 sold-out"]) as other,
        Conductor({"/begin/0": lambda: began.append(time.monotonic())}) as conductor,
    ):
        # The retry of a release needs no token, so only the early leave is bounded.
        calls = [
            {"call": "release", "target": f"h{n}", "options": {"key": "k"}} for n in range(120)
        ]
        if language == "rust":
            # It would send them in one batch.
            calls = of_many_items(120)
        urls = [silent.url, other.url]
        shop.run(language, urls, in_wave(0, calls), 6_000, conductor=conductor.url)
    waited = {(it.path, it.headers["idempotency-key"]) for it in silent.requests}
    early = [
        request
        for request, at in zip(other.requests, other.request_times, strict=True)
        if at < began[0] + 2 and (request.path, request.headers["idempotency-key"]) in waited
    ]
    assert len(early) <= TOKENS_MAX / 2 + 2 * TOKENS_PER_SECOND
    assert len(silent.reads) <= 3


@pytest.mark.parametrize("language", ["python", "asyncio", "typescript"])
def test_call_that_cannot_be_repeated_waits_its_whole_time(shop: Shop, language: str) -> None:
    call = {"call": "delete_item", "target": "x", "options": {}}
    with silent_node(shop) as silent, Proxy(shop.node, ["pass"]) as other:
        [result] = shop.run(language, [silent.url, other.url], [call], timeout_ms=1_500)
    assert result["reason"] == "outcome-unknown"
    assert (silent.reads, other.requests) == ([], [])


@each_language
def test_shed_checkout_stays_pending_and_keeps_its_key(shop: Shop, language: str) -> None:
    calls = [checkout(f"k{n}", paid=n > 0) for n in range(20)]
    with SheddingNode(shop.node, "/v1/orders") as node:
        results = shop.run(language, [node.url], calls, timeout_ms=1_000)
    assert {(result["outcome"], *result["payments"]) for result in results} == {("pending",)}
    assert {request.path for request in node.requests} <= {BATCH, "/v1/orders"}
    assert set(outcomes(shop.run(language, [f"http://{shop.node}"], calls))) == {"sold"}


@each_language
def test_shed_confirm_refunds_nothing(shop: Shop, language: str) -> None:
    with SheddingNode(shop.node, "/confirm") as node:
        [result] = shop.run(language, [node.url], [checkout("k", paid=False)], timeout_ms=1_200)
    assert (result["outcome"], result["payments"]) == ("pending", ["charge"])
