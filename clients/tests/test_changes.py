"""Changes of paid orders and the orders to ship with every client, and under killed leaders."""

import json
import subprocess
import threading
from contextlib import ExitStack, suppress

import pytest
from holdfast import Client, Done, NotSold, Sold
from proxy import Proxy
from test_after_sale import each_implementation
from test_catalogue import call, has, in_parallel, run, total
from test_clients import ROOT, Shop, assert_documented, bound
from test_orders import Fatal, X, Y, leader_of, two_items
from test_seats import verdicts
from test_stock import each_language
from test_verdicts import open_webshop
from webshop import changes, jobs, packing, prices, selling

ONE_X = X | {"quantity": 1}
WRONG_CHANGES = [
    {"returns": ONE_X},
    {"returns": [X]},
    {"returns": [X | {"hold": "hld_1"}]},
    {"returns": [ONE_X | {"hold": "hld_1"}]},
    {"returns": [{"quantity": 1, "units": ["a.1"]}]},
    {"returns": [ONE_X | {"restock": "no"}]},
    {"returns": [ONE_X | {"afterShipment": True}]},
    {"lines": ""},
    {"lines": [X | {"qty": 2}]},
]


def buy(client, *lines, key="o"):
    purchase = {"buyer": "ann", "lines": list(lines)}
    return client.checkout(purchase, key=key, charge=lambda *_: True, refund=pytest.fail)


def buy_in(webshop, line):
    """The webshop packs only the orders that its provider has the money for."""
    prices.set_price(webshop, line["item"], 100)
    selling.begin(webshop, "o", {"buyer": "ann", "lines": [line]})
    webshop.provider.pay("o")
    return jobs.on_payment(webshop, "o").hold


@each_language
def test_change_acts_once_and_keeps_the_id(shop_node, language):
    shop, other = two_items(shop_node, 2, 3)
    order = buy(shop.client, X | {"quantity": 2}).hold
    shop.client.ship(order.lines[0].id, shipped=1)
    broken = {"hold": order.lines[0].id, "quantity": 1, "after_shipment": True, "restock": False}
    lines = [{"from": ["x", "y"], "quantity": 2}]
    change = call("change", order.id, key="c", returns=[ONE_X, broken], lines=lines)
    with Proxy(shop.node, ["lose-answer", "pass"]) as proxy:
        [changed] = shop.run(language, [proxy.url], [change])
    lines = [X | {"sold": 0, "came_back": 1, "to_ship": 0}, Y | {"change": 1, "to_ship": 2}]
    hold = {"id": order.id, "changes": 1, "line_count": 2, "lines": lines}
    assert has(changed, {"outcome": "done", "replayed": True, "hold": hold}), changed
    assert (total(shop), other.figures()["sold"]) == (1, 2)

    purchase = {"buyer": "ann", "lines": [X | {"quantity": 2}]}
    callback = call("checkout", purchase, key="o", paid=True)
    reused = call("change", order.id, key="c", lines=[Y])
    events = call("events", types=["hold.changed"], take=1)
    sold, refused, feed = run(shop, language, callback, reused, events)
    assert has(sold, {"outcome": "sold", "hold": hold, "payments": []}), sold
    assert verdicts([refused]) == ["idempotency-key-reused"]
    assert has(feed["events"], [{"subject": order.id, "hold": {"changes": 1}}])
    assert_documented(proxy.requests[0])


@each_language
def test_refused_change_never_acts_when_the_stock_is_back(shop_node, language):
    shop, other = two_items(shop_node, 1, 0)
    order = buy(shop.client, X).hold.id
    plain, late, new = (call("change", order, key=key, lines=[Y]) for key in "abc")
    assert has(run(shop, language, plain), {"reason": "sold-out", "problem": Y | {"line": 0}})
    with Proxy(shop.node, ["late", "pass"]) as proxy:
        assert verdicts(shop.run(language, [proxy.url], [late])) == ["sold-out"]
        shop.client.adjust("y", 5, key="in", reason="delivery")
        assert proxy.forward(proxy.late[0])[0] == 409
    assert verdicts(run(shop, language, plain, late, new)) == ["key-voided", "key-voided", "done"]
    assert other.figures()["sold"] == 1


@each_implementation
def test_pause_or_outage_refuses_no_change_and_no_parcel(shop_node, language):
    shop, _ = two_items(shop_node, 1, 1)
    change = call("change", buy(shop.client, X).hold.id, key="c", lines=[Y])
    [listed] = run(shop, language, call("orders_to_ship"))
    with ExitStack() as stack:
        results = shop.run(
            language, [f"http://{bound(stack)}"], [change, call("ship", listed)], 300
        )
    shop.client.pause_item("y")
    results += shop.run(language, shop_node, [change], 2_000)
    assert [it["outcome"] for it in results] == ["unknown"] * 3
    shop.client.resume_item("y")
    empty = call("change", listed["id"], key="empty")
    assert verdicts(run(shop, language, change, empty)) == ["done", "validation"]


def test_refused_changes_stay_refused_and_leave_their_order_its_room(shop_node):
    client = two_items(shop_node, 1, 0)[0].client
    order = buy(client, X).hold

    def reasons():
        return {client.change(order.id, key=f"c{n}", lines=[Y]).reason for n in range(41)}

    assert reasons() == {"sold-out"}
    client.adjust("y", 5, key="in", reason="delivery")
    assert reasons() == {"key-voided"}
    assert isinstance(client.change(order.id, key="new", lines=[Y]), Done)
    assert len(client.get_hold(order.id).lines) == 2


@each_implementation
def test_change_is_unknown_until_its_refusal_is_stored(shop_node, language):
    shop = Shop(shop_node, 4)
    shipped, returned = (buy(shop.client, X, key=key).hold.id for key in "ab")
    held = shop.client.place_order([X], key="c", buyer="ann").hold.id
    shop.client.ship(shipped)
    shop.client.return_units(returned, key="back")
    calls = [call("change", it, key="k", returns=[ONE_X]) for it in (shipped, returned, held)]
    assert run(shop, language, calls[0], script=["403 forbidden"])["outcome"] == "unknown"
    results = run(shop, language, *calls, call("change", shipped, key="y", lines=[Y]))
    assert verdicts(results) == ["hold-shipped", "hold-released", "hold-not-sold", "not-found"]
    # A later line of the item would otherwise serve a late copy of the return.
    assert isinstance(shop.client.change(shipped, key="more", lines=[X]), Done)
    assert shop.client.change(shipped, key="k", returns=[ONE_X]).reason == "key-voided"


@each_implementation
def test_shipment_takes_only_the_lines_that_were_read(shop_node, language):
    shop, _ = two_items(shop_node, 2, 1)
    assert run(shop, language, call("put_item", "y", {"ships": False}))["ships"] is False
    order = buy(shop.client, X, Y).hold.id
    [packed] = run(shop, language, call("orders_to_ship"))
    shop.client.change(order, key="c", lines=[X])
    first = run(shop, language, call("ship", packed), script=["lose-answer", "pass"])
    lines = [{"shipped": 1, "to_ship": 0}, {"ships": False, "to_ship": 0}, {"to_ship": 1}]
    assert has(first["hold"], {"lines_not_shipped": True, "lines": lines}), first
    blind, listed = run(shop, language, call("ship", order), call("orders_to_ship"))
    assert has(blind["problem"], {"errors": [{"field": "line_count"}]}), blind
    assert has(listed, [{"id": order, "line_count": 3, "lines": lines}])
    packers = run(shop, language, *[call("ship", listed[0])] * 4)
    assert sorted(it["replayed"] for it in packers) == [False, True, True, True]
    assert all(len(it["hold"]["lines"]) == 3 for it in packers), packers
    assert not list(shop.client.orders_to_ship())


@each_language
def test_parcel_with_a_cancelled_unit_is_refused(shop_node, language):
    shop = Shop(shop_node, 3)
    order = buy(shop.client, X | {"quantity": 3}).hold.id
    [packed] = run(shop, language, call("orders_to_ship"))
    shop.client.change(order, key="c", returns=[ONE_X])
    now = {"unit_count": 2, "lines": [{"to_ship": 2}]}
    for refused in run(shop, language, *[call("ship", packed)] * 4):
        assert has(refused, {"reason": "order-changed", "problem": {"hold": now}}), refused
    [repacked] = run(shop, language, call("orders_to_ship"))
    assert has(run(shop, language, call("ship", repacked))["hold"], {"lines": [{"shipped": 2}]})
    bare = {name: it for name, it in repacked.items() if name not in ("lines", "unit_count")}
    refused = run(shop, language, call("ship", bare))
    assert has(refused["problem"], {"errors": [{"field": "unit_count"}]}), refused


@each_language
def test_pre_order_neither_ships_nor_is_erased_unasked(shop_node, language):
    shop = Shop(shop_node, 0)
    shop.client.set_allowance(shop.client.stock(["x"])["x"], 9, key="a", reason="pre-orders")
    for key in ["sent", "erased"]:
        buy(shop.client, X, key=key)
    packed, _ = run(shop, language, call("orders_to_ship"))
    refused = run(shop, language, call("ship", packed))
    assert has(refused, {"outcome": "refused", "problem": {"reason": "have-left"}}), refused
    assert run(shop, language, call("ship", packed, have_left=True))["outcome"] == "done"

    assert has(run(shop, language, call("delete_item", "x")), {"reason": "choice-required"})
    assert run(shop, language, call("delete_item", "x", erase_sales=True)) is None


@pytest.mark.parametrize(
    ("mishaps", "units"),
    [("cancel", 2), ("cancel ship", 2), ("ship crash", 3), ("add", 4), ("cancel " * 3, 0)],
)
def test_packing_job_of_the_manual_sends_each_sold_unit_once(shop_node, tmp_path, mishaps, units):
    """With a spread item, `order-changed` can come although the rest has shipped."""
    client = Shop(shop_node, 4).client
    webshop = open_webshop(client, tmp_path)
    buy_in(webshop, X | {"quantity": 3})

    def disturbed(order):
        del client.ship
        for key, mishap in zip("abc", mishaps.split(), strict=False):
            if mishap == "crash":
                raise SystemExit
            if mishap == "ship":
                client.ship(order.id)
            elif mishap == "add":
                changes.begin(webshop, key, "o", added=[X])
                webshop.provider.pay(key)
                jobs.on_payment(webshop, key)
            else:
                client.change(order.id, key=key, returns=[ONE_X])
        return client.ship(order)

    client.ship = disturbed
    for _ in range(3):
        with suppress(SystemExit):
            jobs.pack(webshop)
    assert sum(line.units for it in packing.parcels(webshop) for line in it.contents) == units
    assert not packing.stored_order_ids(webshop) and not list(client.orders_to_ship())


def test_packing_job_of_the_manual_skips_a_returned_part_that_never_ships(shop_node, tmp_path):
    client = Shop(shop_node, 4).client
    client.put_item("code", {"total": 4, "ships": False})
    client.put_item("set", {"total": 4, "includes": [{"item": "code", "quantity": 1}]})
    webshop = open_webshop(client, tmp_path)
    order = buy_in(webshop, {"item": "set", "quantity": 2})
    webshop.db.run("INSERT INTO packing VALUES (?, '{}')", order.id)
    client.ship(order.id)
    returns = [{"item": "set", "quantity": 1, "after_shipment": True}]
    assert isinstance(client.change(order.id, key="c", returns=returns), Done)
    jobs.pack(webshop)
    [parcel] = packing.parcels(webshop)
    assert parcel.contents == [packing.ParcelLine("set", 1, is_included=False)]


@each_implementation
def test_orders_to_ship_come_from_all_pages(shop_node, language):
    shop = Shop(shop_node, 101)
    oldest = buy(shop.client, X).hold.id
    in_parallel(lambda n: buy(shop.client, X, key=f"k{n}"), 100)
    ids = [it["id"] for it in run(shop, language, call("orders_to_ship"))]
    assert (ids[0], len(ids), len(set(ids))) == (oldest, 101, 101)


def test_wrong_change_is_not_sent():
    no_units = {"returns": [ONE_X, X | {"units": []}]}
    script = """const [url, ...cases] = process.argv.slice(1);
        const client = new (require("holdfast-client").Client)(url);
        const results = cases.map((it) => client.change("h", { key: "k", ...JSON.parse(it) })
          .then((refused) => refused.problem.errors[0].field, (error) => error.name));
        Promise.all(results).then((all) => console.log(...all));"""
    with Proxy(None, ["break"]) as proxy, Client(proxy.url) as client:
        for wrong in WRONG_CHANGES:
            pytest.raises(TypeError, client.change, "h", key="k", **wrong)
        assert "returns.1.units" in client.change("h", key="k", **no_units).detail
        command = ["node", "-e", script, proxy.url, *map(json.dumps, [*WRONG_CHANGES, no_units])]
        printed = subprocess.check_output(command, cwd=ROOT, text=True)
        assert printed.split() == ["TypeError"] * len(WRONG_CHANGES) + ["returns.1.units"]
    assert not proxy.requests


@pytest.fixture
def killing(start_cluster, processes):
    """Three nodes, and a function that kills their leader before a call gets its answer."""
    nodes = start_cluster()

    def through_a_kill(act):
        leader = leader_of(nodes)
        process = processes[leader]
        with Fatal(leader, threading.Barrier(1, process.kill)) as proxy:
            result = act(Client([proxy.url, *nodes], timeout=90, attempt_timeout=30))
        assert (process.wait(60), type(result)) == (-9, Done), result
        process.start()
        Client(leader, timeout=90).request("GET", "/v1/items?consistency=linearizable")
        return result.hold

    return nodes, through_a_kill


def test_one_id_changes_ships_and_returns_an_order_through_killed_leaders(killing):
    nodes, through_a_kill = killing
    client, items = Client(nodes, timeout=60), ["M", "mug", "L", "cap"]
    for item in items:
        client.request("PUT", f"/v1/items/{item}", {"total": 5}, key="new")
    paid, wanted = ([{"item": it, "quantity": 1} for it in two] for two in (items[:2], items[2:]))
    sold = buy(client, *paid)
    assert isinstance(sold, Sold)
    order = sold.hold.id

    def stock(figure):
        return [client.availability(it, linearizable=True)[figure] for it in items]

    changed = through_a_kill(lambda it: it.change(order, key="c", returns=paid, lines=wanted))
    assert (changed.id, changed.changes, stock("sold")) == (order, 1, [0, 0, 1, 1])
    assert [it.id for it in client.orders_to_ship()] == [order]
    assert buy(client, *paid).hold.id == order

    through_a_kill(lambda it: it.ship(changed))
    assert (stock("shipped"), list(client.orders_to_ship())) == ([0, 0, 1, 1], [])

    back = through_a_kill(lambda it: it.return_units(order, key="r", after_shipment=True))
    assert (back.state, [line.came_back for line in back.lines]) == ("returned", [0, 0, 1, 1])
    assert stock("available") == [5] * 4
    assert isinstance(buy(client, *paid), NotSold)
