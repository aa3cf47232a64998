"""A crowd of new placements never keeps a client from finishing the purchases of earlier buyers.

An overloaded node closes the connection of each placement that it sheds, and accepts few new ones.
"""

import json
import socket
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress

import pytest
from holdfast import Json
from pause import BATCH, Answer, Conductor
from proxy import Proxy, Request
from test_bursts import adjustments
from test_clients import Shop
from test_overload import SHED, checkout, each_language, in_wave, outcomes
from test_stock import eventually

RESERVE_MAX = 4
# The key of a new buyer begins with this. A node would look the key up.
NEW = "new-"
URGENT = "holdfast-urgent"
PAUSED = SHED | {"type": "/problems/item-paused", "reason": "quorum-lost"}
Step = Callable[[], object]


@pytest.fixture
def shop(shop_node: list[str]) -> Shop:
    shop = Shop(shop_node, 1_000)
    shop.client.put_item("y", {"total": 1_000})
    shop.client.put_item("none", {"total": 0})
    return shop


def keys_of(request: Request) -> list[str]:
    if request.path == BATCH:
        return [it.get("key", "") for it in json.loads(request.body)["operations"]]
    return [request.headers.get("idempotency-key", "")]


def is_placement(request: Request) -> bool:
    return request.path.endswith(("/orders", "/holds", BATCH))


def has_new_placement(request: Request) -> bool:
    return is_placement(request) and any(key.startswith(NEW) for key in keys_of(request))


def has_confirm(request: Request) -> bool:
    if request.path == BATCH:
        return any(it["op"] == "confirm" for it in json.loads(request.body)["operations"])
    return request.path.endswith("/confirm")


def placement(key: str) -> Json:
    options = {"key": key, "buyer": "ann"}
    return {"call": "place_order", "target": [{"item": "x"}], "options": options}


def purchase(key: str, is_batched: bool, paid: bool) -> Json:
    """Returns a checkout whose payment has arrived, or else stays open."""
    call = checkout(key, paid=paid)
    call["options"]["charge"] = None
    if not is_batched:
        # Python and TypeScript batch no cart, and the Rust driver no checkout.
        call["target"] = {"item": "x", "buyer": "ann", "lines": [{"item": "y"}]}
    return call


def crowd(count: int, is_batched: bool = True) -> list[Json]:
    keys = [f"{NEW}{n}" for n in range(count)]
    if is_batched:
        return [placement(key) for key in keys]
    return [purchase(key, is_batched, paid=False) for key in keys]


def confirms(shop: Shop, count: int) -> list[Json]:
    holds = [shop.prepare("place", f"held-{n}") for n in range(count)]
    return [{"call": "confirm", "target": it, "options": {"key": "confirm"}} for it in holds]


def run_waves(
    shop: Shop,
    language: str,
    nodes: Sequence[Proxy],
    waves: list[list[Json]],
    timeout_ms: int,
    before: dict[int, Step] | None = None,
    at_end: Step | None = None,
) -> list[list[str]]:
    """Returns the outcomes of each wave.

    A wave begins after its step in `before`, or else when the wave before it has ended.
    `at_end` runs when the last wave has ended.
    """
    ended = [threading.Event() for _ in waves]
    steps: dict[str, Step] = {f"/end/{n}": event.set for n, event in enumerate(ended)}
    steps |= {f"/begin/{n + 1}": event.wait for n, event in enumerate(ended)}
    steps |= {f"/begin/{n}": step for n, step in (before or {}).items()}
    if at_end:
        steps[f"/end/{len(waves) - 1}"] = at_end
    calls = [call for n, wave in enumerate(waves) for call in in_wave(n, wave)]
    urls = [node.url for node in nodes]
    with Conductor(steps) as conductor:
        results = iter(shop.run(language, urls, calls, timeout_ms, conductor=conductor.url))
    return [outcomes([next(results) for _ in wave]) for wave in waves]


class OverloadedNode(Proxy):
    """Sheds each new placement with its connection, until `resume` is set.

    The first `RESERVE_MAX` adjustments wait for each other, so that each opens a connection.
    After `sheds_max` sheds, the node ignores new connections.
    """

    def __init__(self, node: str, sheds_max: int | None = None) -> None:
        self.sheds, self.sheds_max = 0, sheds_max
        self.all_open = threading.Barrier(RESERVE_MAX)
        self.is_full = threading.Event()
        self.fillers = ExitStack()
        super().__init__(node, ["pass"])

    def __exit__(self, *_: object) -> None:
        self.fillers.close()
        super().__exit__()

    def stop_accepting(self) -> None:
        """Fills the backlog, so that the kernel ignores each further attempt to connect."""
        self.shutdown()
        self.socket.listen(0)
        filler = self.fillers.enter_context(socket.socket())
        filler.setblocking(False)
        filler.connect_ex(self.server_address)
        self.is_full.set()

    def recover(self) -> None:
        self.resume.set()
        if self.is_full.is_set():
            self.socket.listen(self.request_queue_size)
            threading.Thread(target=self.serve_forever, args=(0.01,), daemon=True).start()

    def forward(self, request: Request) -> Answer:
        if request.path.endswith("/adjustments"):
            with suppress(threading.BrokenBarrierError):
                self.all_open.wait(2)
        if self.resume.is_set() or not has_new_placement(request):
            return super().forward(request)
        with self.lock:
            self.sheds += 1
            is_last = self.sheds == self.sheds_max
        if is_last:
            self.stop_accepting()
        if request.path != BATCH:
            return 503, json.dumps(SHED).encode(), {"connection": "close"}
        results = [{"status": 503, "problem": SHED} for _ in keys_of(request)]
        return 200, json.dumps({"results": results}).encode(), {"connection": "close"}


class SlowDoor(Proxy):
    """Keeps each new placement waiting until `resume` is set, and counts those that wait."""

    def __init__(self, node: str) -> None:
        self.waiting = 0
        super().__init__(node, ["pass"])

    def forward(self, request: Request) -> Answer:
        if has_new_placement(request):
            with self.lock:
                self.waiting += 1
            self.resume.wait(60)
        return super().forward(request)


class SlowConfirms(Proxy):
    """Answers one new placement after the other, and takes a while for each request of confirms."""

    def __init__(self, node: str) -> None:
        self.door = threading.Lock()
        super().__init__(node, ["pass"])

    def forward(self, request: Request) -> Answer:
        if has_confirm(request):
            time.sleep(1)
            return super().forward(request)
        with self.door:
            return super().forward(request)


class BriefPause(SlowConfirms):
    """Also answers the first confirm of each hold with `item-paused`."""

    def __init__(self, node: str) -> None:
        self.paused: set[str] = set()
        super().__init__(node)

    def forward(self, request: Request) -> Answer:
        holds = [request.path.split("/")[-2]]
        if request.path == BATCH:
            holds = [it["hold"] for it in json.loads(request.body)["operations"]]
        if self.paused.issuperset(holds):
            return super().forward(request)
        self.paused.update(holds)
        if request.path != BATCH:
            return 503, json.dumps(PAUSED).encode(), {}
        results = [{"status": 503, "problem": PAUSED} for _ in holds]
        return 200, json.dumps({"results": results}).encode(), {}


@contextmanager
def overloaded_nodes(shop: Shop, count: int) -> Iterator[list[OverloadedNode]]:
    """Yields nodes of which the first stops accepting once a crowd could have lost a reserve."""
    with ExitStack() as stack:
        first = stack.enter_context(OverloadedNode(shop.node, sheds_max=RESERVE_MAX + 1))
        yield [first, *(stack.enter_context(OverloadedNode(shop.node)) for _ in range(count - 1))]


@pytest.mark.parametrize("node_count", [1, 2], ids=["one node", "two nodes"])
@pytest.mark.parametrize("is_batched", [True, False], ids=["batched", "alone"])
@each_language
def test_earlier_buyers_finish_while_a_crowd_is_shed(
    shop: Shop, language: str, is_batched: bool, node_count: int
) -> None:
    keys = [f"earlier-{n}" for n in range(RESERVE_MAX)]
    opened = [purchase(key, is_batched, paid=False) for key in keys]
    # The last buyer has paid for an item that is sold out, so the checkout voids the key.
    finishing = confirms(shop, 4) + [purchase(key, is_batched, paid=True) for key in keys]
    finishing.append(checkout("refunded", "none"))
    waves = [adjustments(RESERVE_MAX), opened, crowd(16, is_batched), finishing]
    with overloaded_nodes(shop, node_count) as nodes:

        def await_overload() -> None:
            nodes[0].is_full.wait(60)
            for other in nodes[1:]:
                other.stop_accepting()

        def recover() -> None:
            for node in nodes:
                node.recover()

        results = run_waves(shop, language, nodes, waves, 15_000, {3: await_overload}, recover)
    assert nodes[0].is_full.is_set()
    assert results[3] == ["done"] * 4 + ["sold"] * RESERVE_MAX + ["not-sold"]
    assert "/v1/receipts/refunded/void" in [it.path for node in nodes for it in node.requests]


@each_language
def test_whole_crowd_voids_its_keys_on_the_reserve(shop: Shop, language: str) -> None:
    """The voids have a second, which is too short for one of them to wait for a dial."""
    earlier = [placement(f"earlier-{n}") for n in range(RESERVE_MAX)]
    # With `again`, a placement that is shed until its end voids its key.
    cart = {"buyer": "ann", "lines": [{"item": "y"}], "again": True}
    carts = [{"call": "place", "target": "x", "options": it["options"] | cart} for it in crowd(16)]
    waves = [adjustments(RESERVE_MAX), earlier, carts]
    with overloaded_nodes(shop, 1) as nodes:
        results = run_waves(shop, language, nodes, waves, 4_500)
    assert nodes[0].is_full.is_set()
    assert results[2] == ["refused"] * 16


@each_language
def test_lone_caller_keeps_its_connection_for_the_confirm(shop: Shop, language: str) -> None:
    """The dials of the second placement time out, which must not close the reserve."""
    waves = [[placement("earlier")], crowd(1), confirms(shop, 1)]
    with OverloadedNode(shop.node, sheds_max=1) as node:
        assert run_waves(shop, language, [node], waves, 3_000)[2] == ["done"]


@each_language
def test_lone_caller_needs_two_connections_and_none_for_a_confirm(
    shop: Shop, language: str
) -> None:
    waves = [[checkout(f"k{n}", paid=False)] for n in range(8)]
    with Proxy(shop.node, ["pass"]) as node:
        assert run_waves(shop, language, [node], waves[:1], 60_000) == [["sold"]]
        assert node.connections == 1
        assert run_waves(shop, language, [node], waves[1:], 60_000) == [["sold"]] * 7
        assert node.connections == 1 + 2


@each_language
def test_confirm_goes_to_the_node_that_has_granted_and_leaves_it_after_a_failure(
    shop: Shop, language: str
) -> None:
    first, second, third = confirms(shop, 3)
    waves = [[placement("earlier")], crowd(1), [first], [second], [third]]
    script = ["pass", "503 overloaded", "pass", "503 not-serving"]
    with Proxy(shop.node, script) as granting, SlowDoor(shop.node) as other:
        before = {2: lambda: eventually(lambda: other.waiting, bool)}
        results = run_waves(
            shop, language, [granting, other], waves, 60_000, before, other.resume.set
        )
    assert results[2:] == [["done"]] * 3
    # The second confirm is the last request that the first node gets.
    assert (len(granting.requests), len(other.requests)) == (4, 3)


@pytest.mark.parametrize("is_batched", [True, False], ids=["batched", "alone"])
@each_language
def test_placements_at_the_door_hold_back_no_purchase(
    shop: Shop, language: str, is_batched: bool
) -> None:
    """Python has two batches of an item in flight, and TypeScript 64 requests, asyncio 128."""
    arrivals = [[it] for it in crowd(2)] if is_batched else [crowd(130, is_batched=False)]
    paid = [purchase(f"paid-{n}", is_batched, paid=True) for n in range(8)]
    with SlowDoor(shop.node) as node:

        def await_door(count: int) -> Step:
            return lambda: eventually(lambda: node.waiting, lambda waiting: waiting >= count)

        full = {"typescript": 64}.get(language, 128)
        before = {1: await_door(1), 2: await_door(2)} if is_batched else {1: await_door(full)}
        results = run_waves(
            shop, language, [node], [*arrivals, paid], 30_000, before, node.resume.set
        )
    assert results[-1] == ["sold"] * 8
    # No placement had to give up its attempt before the purchases were finished.
    sent = [key for it in node.requests if has_new_placement(it) for key in keys_of(it)]
    assert len(sent) == len(set(sent))


@each_language
def test_urgent_placements_have_the_header_and_share_no_batch_with_new_ones(
    shop: Shop, language: str
) -> None:
    paid = [checkout(f"paid-{n}") for n in range(40)]
    calls = [call for pair in zip(crowd(40), paid, strict=True) for call in pair]
    # The retry of an unanswered placement is not urgent.
    with Proxy(shop.node, ["break", "break", "pass"]) as node:
        assert outcomes(shop.run(language, [node.url], calls)) == ["held", "sold"] * 40
    assert BATCH in [request.path for request in node.requests]
    for request in filter(is_placement, node.requests):
        [is_new] = {key.startswith(NEW) for key in keys_of(request)}
        assert request.headers.get(URGENT) == (None if is_new else "true")


@pytest.mark.parametrize("language", ["python", "asyncio", "typescript"])
def test_confirms_gather_in_batches_although_payments_end_one_by_one(
    shop: Shop, language: str
) -> None:
    """Single confirms once fell behind the batched placements, and paid orders stayed pending."""
    calls = [purchase(f"paid-{n}", is_batched=False, paid=True) for n in range(100)]
    with SlowConfirms(shop.node) as node:
        assert outcomes(shop.run(language, [node.url], calls, 60_000)) == ["sold"] * 100
    requests = list(filter(has_confirm, node.requests))
    assert len(requests) < 70
    assert {it.headers.get(URGENT) for it in requests if it.path == BATCH} == {"true"}


@pytest.mark.parametrize("language", ["python", "asyncio", "typescript"])
def test_brief_pause_does_not_turn_all_confirms_into_single_requests(
    shop: Shop, language: str
) -> None:
    calls = confirms(shop, 100)
    with BriefPause(shop.node) as node:
        assert outcomes(shop.run(language, [node.url], calls, 60_000)) == ["done"] * 100
    assert len(node.requests) < 90
