"""Orders and joint adjustments with every client, and a shop's flows under a killed leader."""

import inspect
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest
from holdfast import Client
from proxy import Proxy
from test_after_sale import each_implementation
from test_catalogue import call, has, run, total
from test_clients import Shop
from test_seats import ROWS, verdicts
from test_stock import eventually

X, Y = {"item": "x"}, {"item": "y"}


def order(key, *lines, verb="place_order", **options):
    return call(verb, lines, key=key, buyer="ann", **options)


def two_items(nodes, x, y):
    shop = Shop(nodes, x)
    return shop, Shop(nodes, y, "y", shop.tenant)


@each_implementation
def test_order_is_edited_exchanged_and_found(shop_node, language):
    shop, other = two_items(shop_node, 1, 3)
    first = shop.client.place_order([X], key="1", buyer="ann", reference="é &7").hold
    edit = order("2", X, {"from": ["x", "y"], "quantity": 2}, replaces=first.id)
    edited = run(shop, language, edit, script=["lose-answer", "409 sold-out", "pass"])
    assert has(edited, {"outcome": "held", "hold": {"order": True, "lines": [X, Y]}}), edited
    sold = shop.client.confirm(edited["hold"]["id"], key="pay").hold
    swap = order("3", Y, returns={"hold": sold.lines[0].id, "quantity": 1}, confirm=True)
    swapped = run(shop, language, swap, script=["lose-answer", "pass"])
    assert has(swapped, {"outcome": "held", "hold": {"state": "sold", "lines": [Y]}}), swapped
    assert (shop.figures()["sold"], other.figures()["sold"]) == (0, 3)
    events = call("events", types=["hold.released"], take=2)
    found, refused, feed = run(
        shop, language, call("find_orders", "é &7"), order("4", X, Y), events
    )
    assert has(found, [{"lines": [Y]}, {"id": sold.id}, {"id": first.id, "state": "released"}])
    assert has(refused, {"reason": "sold-out", "problem": {"line": 1, "item": "y"}})
    assert [it["subject"] for it in feed["events"] if it["hold"].get("order")] == [first.id]


@each_implementation
def test_simultaneous_orders_share_batches_and_are_found_on_all_pages(shop_node, language):
    shop = Shop(shop_node, 101)
    with Proxy(shop.node, ["pass"]) as proxy:
        calls = [order(f"k{n}", X, reference="r") for n in range(102)]
        results = shop.run(language, [proxy.url], calls)
    assert sorted(verdicts(results)) == ["held"] * 101 + ["sold-out"]
    assert len(proxy.requests) < len(calls)
    assert all(has(it["hold"], {"lines": [X]}) for it in results if it["outcome"] == "held")
    assert len(run(shop, language, call("find_orders", "r"))) == 101
    paid = next(it["hold"]["id"] for it in results if it["outcome"] == "held")
    shop.client.confirm(paid, key="pay")
    filters = [{}, {"state": "held"}, {"state": "sold"}]
    every, held, sold = run(shop, language, *(call("list_orders", **it) for it in filters))
    assert (len(every), len(held), [it["id"] for it in sold]) == (101, 100, [paid])
    times = [it["placed_at"] for it in every]
    assert times == sorted(times, reverse=True)


@each_implementation
def test_stock_moves_once_and_wholly(shop_node, language):
    shop, other = two_items(shop_node, 5, 0)
    move = call("move", "x", "y", quantity=3, key="van", reason="van")
    moved = run(shop, language, move, script=["lose-answer", "pass"])
    items = [X | {"available": 2}, Y | {"total": 3}]
    assert has(moved, {"outcome": "adjusted", "replayed": True, "items": items}), moved
    changes = [Y | {"delta": 3}, X | {"delta": -3}]
    notes = [
        call("adjust_together", changes, key="n", reason="n", again=it) for it in (False, True)
    ]
    assert [it["outcome"] for it in run(shop, language, *notes)] == ["refused", "refused"]
    assert (total(shop), total(other)) == (2, 3)


@each_implementation
def test_book_keeps_absent_rules_and_a_paid_order_is_recorded(shop_node, language):
    shop, kept = Shop(shop_node, 1), {"sold_retention_ms": 400 * 86_400_000}
    shop.client.put_order_book(kept)
    shop.client.pause_item("x")
    rules = {"hold": {"ttl_ms": 5_000}}
    assert has(run(shop, language, call("put_order_book", rules)), rules | kept)
    book, paid = run(shop, language, call("order_book"), order("1", X, verb="record_order"))
    assert has(book, rules | kept)
    assert has(paid, {"outcome": "done", "hold": {"order": True, "state": "sold"}}), paid


def test_wrong_order_or_move_is_not_sent():
    with Proxy(None, ["break"]) as proxy, Client(proxy.url) as client:
        for lines in "x", ["x"], [{"from": "xy"}], [X | {"from": ["y"]}], [X | {"qty": 2}]:
            pytest.raises(TypeError, client.place_order, lines, key="k", buyer="ann")
        assert client.place_order([{"from": ["\ud800"]}], key="k", buyer="a").reason == "validation"
        pytest.raises(ValueError, client.move, "x", "y", quantity=-1, key="k", reason="van")
    assert not proxy.requests


def edit_a_basket_with_seats(client, basket):
    lines = [{"item": "hall", "quantity": 2}, {"item": "cap"}]
    edited = client.place_order(lines, key="edit", buyer="ann", replaces=basket.id).hold
    assert edited.lines[0].units == basket.lines[0].units


def exchange_a_size(client, sold):
    back = {"hold": sold.lines[0].id, "quantity": 1}
    new = client.place_order([{"item": "L"}], key="swap", buyer="ann", returns=back, confirm=True)
    assert new.hold.state == "sold"


def pass_on_a_ticket_and_a_pass(client, sold):
    for line in (it for it in sold.lines[1:] if not it.included):
        gift, lines = {"hold": line.id, "quantity": 1}, [{"item": line.item}]
        new = client.place_order(lines, key=line.id, buyer="bob", returns=gift, confirm=True)
        assert (new.hold.state, new.hold.buyer) == ("sold", "bob")


def sell_from_any_warehouse(client, _):
    purchase = {"buyer": "cy", "lines": [{"from": ["mug/berlin", "mug/lyon"], "quantity": 2}]}
    sold = client.checkout(purchase, key="mugs", charge=lambda *_: True, refund=pytest.fail)
    assert sold.hold.lines[0].item == "mug/lyon"


def move_stock(client, _):
    assert client.move("jug/berlin", "jug/lyon", quantity=2, key="van", reason="van 12").replayed


def find_an_order(client, sold):
    assert sold.id in [order.id for order in client.find_orders("o7")]


def leader_of(nodes):
    def leads(url):
        return Client(url).request("GET", "/admin/v1/cluster")["shards"][0]["role"] == "leader"

    return eventually(lambda: next(filter(leads, nodes), None), bool)


class Fatal(Proxy):
    """Lets requests take effect, and loses their answers once the barrier has killed the leader."""

    def __init__(self, leader, barrier):
        super().__init__(leader.removeprefix("http://"), ["lose-answer"], False, ["lose-answer"])
        self.barrier = barrier

    def forward(self, request):
        super().forward(request)
        self.barrier.wait(60)


def test_six_flows_are_short_and_survive_a_killed_leader(start_cluster, processes):
    nodes = start_cluster()
    client = Client(nodes, timeout=60)
    totals = dict.fromkeys(["cap", "M", "L", "ticket", "day", "mug/berlin", "jug/lyon"], 1)
    for item, units in (totals | {"hall": 0, "mug/lyon": 5, "jug/berlin": 5}).items():
        client.request("PUT", f"/v1/items/{item.replace('/', '%2F')}", {"total": units}, key="new")
    client.put_item("pass", {"total": 1, "includes": [{"item": "day"}]})
    client.put_section("hall", {"section": "a", "rows": ROWS})
    basket = client.place_order([{"item": "hall", "quantity": 2}], key="b", buyer="ann").hold
    lines = [{"item": item} for item in ("M", "ticket", "pass")]
    held = client.place_order(lines, key="o7", buyer="ann", reference="o7").hold
    sold = client.confirm(held.id, key="pay").hold
    others = exchange_a_size, pass_on_a_ticket_and_a_pass, sell_from_any_warehouse, move_stock
    flows = dict.fromkeys([*others, find_an_order], sold) | {edit_a_basket_with_seats: basket}
    assert all(len(inspect.getsourcelines(flow)[0]) <= 6 for flow in flows)

    leader = leader_of(nodes)
    barrier = threading.Barrier(len(flows), processes[leader].kill)
    with Fatal(leader, barrier) as proxy, ExitStack() as stack, ThreadPoolExecutor(6) as pool:
        urls = [proxy.url, *nodes]
        clients = [stack.enter_context(Client(urls, timeout=90, attempt_timeout=30)) for _ in flows]
        list(pool.map(lambda flow, own: flow(own, flows[flow]), flows, clients))
    assert processes[leader].wait(60) == -9
    left = {"hall": 24, "cap": 0, "M": 1, "L": 0, "day": 0, "mug/lyon": 3, "jug/lyon": 3}
    assert {it: client.availability(it, linearizable=True)["available"] for it in left} == left
