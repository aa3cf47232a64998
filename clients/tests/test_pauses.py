"""A paused item delays only its own buyers.

The pause lasts until the calls for other items have ended. A client that makes them wait for the
paused item therefore loses a whole attempt, which the node counts.
"""

import threading

import pytest
from holdfast import Json
from pause import Conductor, PausedNode
from proxy import Proxy
from test_clients import DRIVERS, Shop

PAUSED, OTHER = "paused-item", "other-item"
each_language = pytest.mark.parametrize("language", DRIVERS)
each_placement = pytest.mark.parametrize("verb", ["place", "place_order"])


@pytest.fixture
def shop(shop_node: list[str]) -> Shop:
    shop = Shop(shop_node, 1_000, OTHER)
    shop.client.put_item(PAUSED, {"total": 1_000})
    return shop


def placements(verb: str, items: list[str], wave: int, count: int = 1) -> list[Json]:
    """Returns holds on the first item, or orders of all."""
    target = items[0] if verb == "place" else [{"item": item} for item in items]
    options = [{"key": f"{'-'.join(items)}-{wave}-{n}", "buyer": "ann"} for n in range(count)]
    return [{"call": verb, "target": target, "options": each, "wave": wave} for each in options]


def run(shop: Shop, language: str, nodes: list[Proxy], calls: list[Json], steps: Json) -> set[str]:
    """Returns the outcomes of the calls."""
    with Conductor(steps) as conductor:
        results = shop.run(language, [it.url for it in nodes], calls, conductor=conductor.url)
    return {result["outcome"] for result in results}


@each_placement
@each_language
def test_batch_does_not_wait_for_its_paused_member(shop: Shop, language: str, verb: str) -> None:
    calls = placements(verb, [PAUSED], 0, 20) + placements(verb, [OTHER], 0, 20)
    with PausedNode(shop.node, [PAUSED], resume_after=20) as node:
        assert run(shop, language, [node], calls, {}) == {"held"}
    assert node.lost_attempts == 0
    assert shop.figures()["held"] == 20
    assert shop.client.availability(PAUSED, linearizable=True)["held"] == 20


@each_language
def test_shipment_does_not_wait_for_that_of_a_paused_hold(shop: Shop, language: str) -> None:
    holds = [shop.client.place(OTHER, key=f"k{n}").hold.id for n in range(21)]
    for hold in holds:
        shop.client.confirm(hold, key="confirm")
    calls = [{"call": "ship", "target": hold, "options": {}, "wave": 0} for hold in holds]
    with PausedNode(shop.node, [holds[10]], resume_after=20) as node:
        assert run(shop, language, [node], calls, {}) == {"done"}
    assert node.lost_attempts == 0


@each_placement
@each_language
def test_call_does_not_queue_behind_paused_batches(shop: Shop, language: str, verb: str) -> None:
    calls = placements(verb, [PAUSED], 0) + placements(verb, [PAUSED], 1)
    calls += placements(verb, [OTHER], 2)
    with PausedNode(shop.node, [PAUSED]) as node:
        steps = {
            "/begin/1": lambda: node.await_waits(1),
            "/begin/2": lambda: node.await_waits(2),
            "/end/2": node.resume.set,
        }
        assert run(shop, language, [node], calls, steps) == {"held"}
    assert node.lost_attempts == 0


@each_language
def test_paused_item_does_not_take_every_connection(shop: Shop, language: str) -> None:
    # No client batches an adjustment.
    adjustment = {"call": "adjust", "target": PAUSED, "value": 1, "wave": 0}
    calls = [adjustment | {"options": {"key": f"k{n}", "reason": "delivery"}} for n in range(300)]
    calls += placements("place_order", [OTHER], 1)
    with PausedNode(shop.node, [PAUSED]) as node:
        steps = {"/begin/1": lambda: node.await_waits(64), "/end/1": node.resume.set}
        assert run(shop, language, [node], calls, steps) == {"adjusted", "held"}
    assert node.lost_attempts == 0


@each_language
def test_orders_with_a_stalled_item_travel_apart(shop: Shop, language: str) -> None:
    extras = [f"extra-{n}" for n in range(140)]
    for extra in extras:
        shop.client.put_item(extra, {"total": 1})
    calls = placements("place_order", [PAUSED], 0)
    for extra in extras:
        calls += placements("place_order", [extra, PAUSED], 1)
    calls += placements("place_order", [OTHER], 1, 20) + placements("place_order", [OTHER], 2)
    with PausedNode(shop.node, [PAUSED], quick_failures=1) as node:
        steps = {
            "/begin/1": lambda: node.await_waits(1),
            "/begin/2": lambda: node.await_waits(2),
            "/end/2": node.resume.set,
        }
        assert run(shop, language, [node], calls, steps) == {"held"}
    assert (node.mixed_batches, node.lost_attempts) == (0, 0)


@pytest.mark.parametrize("failure", ["503 item-paused", "504 outcome-unknown"])
@each_language
def test_pause_sends_no_other_call_to_a_silent_node(
    shop: Shop, language: str, failure: str
) -> None:
    calls = placements("place", [PAUSED], 0) + placements("place", [OTHER], 1)
    with (
        Proxy(shop.node, [failure, "pass"]) as first,
        Proxy(shop.node, ["stall", "pass"]) as second,
    ):
        steps = {
            "/begin/1": lambda: second.stalled.acquire(timeout=60),
            "/end/1": second.resume.set,
        }
        assert run(shop, language, [first, second], calls, steps) == {"held"}
    assert [request.path for request in second.requests] == [f"/v1/items/{PAUSED}/holds"]


@each_language
def test_all_calls_leave_a_node_that_is_cut_off(shop: Shop, language: str) -> None:
    calls = placements("place", [PAUSED], 0) + placements("place", [OTHER], 1)
    first_ended = threading.Event()
    steps = {"/end/0": first_ended.set, "/begin/1": lambda: first_ended.wait(60)}
    with (
        Proxy(shop.node, ["503 item-paused"]) as cut_off,
        Proxy(shop.node, ["break"]) as dead,
        Proxy(shop.node, ["pass"]) as healthy,
    ):
        assert run(shop, language, [cut_off, dead, healthy], calls, steps) == {"held"}
    assert [len(node.requests) for node in (cut_off, dead, healthy)] == [1, 1, 2]
