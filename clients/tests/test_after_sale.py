"""Parcels, exchanges, paid sales, batches of adjustments and movements with every client."""

import json
import subprocess
import sys
from dataclasses import asdict

import pytest
from holdfast import Stock
from proxy import Proxy, problem
from test_catalogue import await_events, call, has, now, run, total
from test_clients import ROOT, Shop
from test_seats import PARKING, ROWS, verdicts
from test_stock import each_language, eventually, sell

LONG = 400 * 86_400_000
BATCH = "/v1/adjustments:batch"
# The two Python clients share their rules, and aiohttp is slow to load.
each_implementation = pytest.mark.parametrize("language", ["python", "typescript", "rust"])


def row_of(shop):
    shop.client.availability(shop.item, linearizable=True)
    return asdict(eventually(lambda: shop.client.stock([shop.item]), bool)[shop.item])


def delta(item, units, key, **options):
    return {"item": item, "delta": units, "key": key, "reason": "van"} | options


def give_away(shop, hold):
    units = {"units": hold.units} if hold.units else {"quantity": hold.quantity}
    returns = {"hold": hold.id} | units
    return shop.client.place(
        hold.item, key="gift", buyer="bob", returns=returns, confirm=True, **units
    ).hold


@each_language
def test_orders_ship_and_parcels_come_back(nodes, language):
    shop = Shop(nodes, 9)
    Shop(nodes, 2, "parking", shop.tenant)
    whole, half = sell(shop, "ann", 3, lines=PARKING), sell(shop, "bob", lines=PARKING)
    shipped = run(shop, language, call("ship", whole.id, lines=True), call("ship", half.id))
    assert [it["hold"].get("lines_not_shipped", False) for it in shipped] == [False, True]
    after = now(shop)
    broken = {"hold": half.id, "quantity": 1, "after_shipment": True, "restock": False}
    back, swapped, item = run(
        shop,
        language,
        call("return", whole.id, key="back", quantity=1, after_shipment=True),
        call("place", "x", key="swap", buyer="bob", returns=broken, confirm=True),
        call("put_item", "gig", {"total": 1, "sold_retention_ms": LONG}),
    )
    assert has(back, {"outcome": "done", "hold": {"shipped": 3, "came_back": 1}})
    assert (swapped["hold"]["state"], total(shop), item["sold_retention_ms"]) == ("sold", 8, LONG)
    await_events(shop, after, "hold.returned", 2)
    left, of_item, of_buyer, old, moves, page, feed = run(
        shop,
        language,
        call("list_unshipped"),
        call("list_unshipped", item="x"),
        call("list_unshipped", buyer="ann"),
        call("get_hold", half.id),
        call("list_movements", "x"),
        call("movements", "x"),
        call("events", item="x", follow=False),
    )
    assert sorted(it["item"] for it in left) == ["parking", "x"]
    assert ([it["id"] for it in of_item], of_buyer) == ([swapped["hold"]["id"]], [])
    assert old["replaced_by"] == swapped["hold"]["id"]
    assert [it["cause"] for it in moves if it.get("hold") == whole.id] == [
        "return",
        "shipment",
        "sale",
    ]
    assert page["movements"] == moves and page["since"] and page["complete"]
    for members in [
        {"type": "hold.shipped", "parcel": 3},
        {"type": "hold.returned", "returned": 1, "after_shipment": True, "restock": False},
        {"type": "stock.changed", "adjustments": [{"detail": "created", "units": 9}]},
    ]:
        assert any(has(event, members) for event in feed["events"]), members


@each_implementation
def test_exchanged_seat_stays_paid_and_a_repeated_gift_names_its_seat(nodes, language):
    hall = Shop(nodes, 0)
    hall.client.put_section("x", {"section": "a", "rows": ROWS})
    seat = {"units": ["a.1.1"]}
    sold = sell(hall, "ann", **seat)
    successor = give_away(hall, sold)
    order = call("place", "x", key="ann", buyer="ann", **seat)
    gift = {"key": "gift", "buyer": "bob", "returns": {"hold": sold.id} | seat, "confirm": True}
    again = call("place", "x", **gift, **seat)
    results = run(hall, language, order, call("confirm", sold.id, key="pay"), again)
    assert verdicts(results) == ["hold-confirmed", "done", "held"]
    assert has(results[2], {"replayed": True, "hold": {"id": successor.id, "state": "sold"} | seat})
    found = run(hall, language, order, script=["break", "409 sold-out", "pass"])
    assert has(found, {"outcome": "held", "hold": {"replaced_by": successor.id}})


@each_implementation
def test_void_finds_that_a_returned_cart_with_an_exchanged_line_is_paid(nodes, language):
    shop = Shop(nodes, 1)
    Shop(nodes, 1, "parking", shop.tenant)
    cart = sell(shop, "ann", lines=PARKING)
    give_away(shop, sold_line(shop, cart))
    shop.client.return_units(cart.id, key="back")
    order = call("place", "x", key="ann", buyer="ann", quantity=1, lines=PARKING)
    found = run(shop, language, order, script=["break", "409 sold-out", "pass"])
    assert has(found, {"outcome": "held", "hold": {"state": "returned"}})


def sold_line(shop, cart):
    def lines():
        return shop.client.get_hold(cart.id).lines

    return eventually(lines, lambda it: it and it[0].state == "sold")[0]


@each_implementation
def test_paid_sale_is_recorded_once_and_its_key_is_never_voided(nodes, language):
    shop = Shop(nodes, 1)
    sale = call("record_sale", "x", key="order", buyer="ann", quantity=2)
    assert run(shop, language, sale, script=["break", "pass"])["outcome"] == "unknown"
    shop.client.pause_item("x")
    sold = run(shop, language, sale, script=["lose-answer", "pass"])
    assert has(sold, {"outcome": "done", "replayed": True, "hold": {"state": "sold"}})
    assert shop.figures() == {"held": 0, "sold": 2}
    # The sale may be the first line of a lost cart, so its return does not refund the order.
    shop.client.return_units(sold["hold"]["id"], key="back")
    order = call("place", "x", key="order", buyer="ann", quantity=2)
    found = run(shop, language, order, script=["break", "409 sold-out", "pass"])
    assert has(found, {"outcome": "held", "hold": {"state": "returned"}})


class Undecided(Proxy):
    """Reports the first change of a batch as unknown, and the second as not taken."""

    def forward(self, request):
        status, body, headers = super().forward(request)
        if request.path == BATCH:
            answer = json.loads(body)
            for at, (code, slug) in enumerate([(504, "outcome-unknown"), (503, "not-serving")]):
                answer["results"][at] = {"status": code, "problem": problem(code, slug)}
            body = json.dumps(answer).encode()
        return status, body, headers


@pytest.mark.parametrize(
    ("kind", "script"),
    [
        (Proxy, ["lose-answer", "pass"]),
        (Proxy, ["404 not-found", "pass"]),
        (Undecided, ["pass"]),
    ],
    ids=["lost", "older node", "undecided"],
)
@each_implementation
def test_each_change_of_a_batch_has_the_result_of_its_single_call(nodes, language, kind, script):
    shop = Shop(nodes, 5)
    cup, cap, pot = (Shop(nodes, 5, name, shop.tenant) for name in ("é +/", "cap", "pot"))
    shop.client.set_allowance(Stock(**row_of(pot)), 9, key="pre-orders")
    changes = [
        delta("pot", -6, "move", only_free=True),
        delta("x", 2, "in"),
        {"row": row_of(cup), "on_hand": 3, "key": "count"},
        {"row": row_of(cap), "set_total": 8, "key": "total"},
        {"row": row_of(cap) | {"revision": 2**40}, "on_hand": 1, "key": "stale"},
    ]
    with kind(shop.node, script) as proxy:
        [results] = shop.run(language, [proxy.url], [call("adjust_many", changes)])
    expected = ["stock-committed", "adjusted", "counted", "adjusted", "revision-mismatch"]
    assert verdicts(results) == expected
    assert (total(shop), results[2]["on_hand"], results[3]["total"]) == (7, 3, 8)


@each_implementation
def test_delivery_to_a_local_region_is_protected(nodes, language):
    shop = Shop(nodes, 5)
    rules = {"total": 4, "regions": {"eu": {"quota": 2}, "us": {"quota": 2}}, "local_regions": True}
    assert run(shop, language, call("put_item", "cam", rules))["local_regions"] is True
    van = call("adjust", "cam", 3, key="van", reason="van", region="us", protect=True)
    assert run(shop, language, van)["outcome"] == "adjusted"
    item = shop.client.request("GET", "/v1/items/cam?consistency=leader")
    assert item["regions"]["us"]["floor"] == 3


@each_implementation
def test_note_delivers_one_item_to_two_regions(shop_node, language):
    shop = Shop(shop_node, 5)
    rules = {"total": 4, "regions": {"eu": {"quota": 2}, "us": {"quota": 2}}, "local_regions": True}
    run(shop, language, call("put_item", "cam", rules))
    changes = [
        {"item": "cam", "delta": 3, "region": "us", "protect": True},
        {"item": "cam", "delta": 1, "region": "eu", "protect": False},
    ]
    note = call("adjust_together", changes, key="van", reason="van")
    assert run(shop, language, note)["outcome"] == "adjusted"
    regions = shop.client.request("GET", "/v1/items/cam?consistency=leader")["regions"]
    assert [(regions[it]["quota"], regions[it]["floor"]) for it in ("eu", "us")] == [(3, 0), (5, 3)]


@each_implementation
def test_long_list_of_changes_is_split_and_keeps_its_order(nodes, language):
    shop = Shop(nodes, 0)
    changes = [delta("x" if n % 250 == 0 else "none", 1, f"k{n}") for n in range(501)]
    again = call("adjust_many", changes[1:2], again=True)
    with Proxy(shop.node, ["pass"]) as proxy:
        results, repeated = shop.run(language, [proxy.url], [call("adjust_many", changes), again])
    assert verdicts(results) == ["adjusted", *["not-found"] * 249] * 2 + ["adjusted"]
    assert verdicts(repeated) == ["unknown"]
    assert [it.path for it in proxy.requests].count(BATCH) == 3
    assert len(proxy.requests) < len(changes)


class WithTerms(Proxy):
    """Adds a tenant and further terms to the plain placement of a checkout example."""

    def __init__(self, shop, terms):
        super().__init__(shop.node, ["pass"], read_script=["403"])
        self.tenant, self.terms = shop.tenant, terms

    def forward(self, request):
        headers = request.headers | {"holdfast-tenant": self.tenant}
        if request.path.endswith("/holds"):
            request = request._replace(body=json.dumps(json.loads(request.body) | self.terms))
            del headers["content-length"]
        return super().forward(request._replace(headers=headers))


@pytest.fixture(scope="module")
def released_checkout(tmp_path_factory):
    """The command that runs a released Python checkout with that release's client."""
    folder = tmp_path_factory.mktemp("released")
    # The last release whose example buys a single hold. Later ones place an order.
    commit = "d02c0df"
    for name in ("checkout.py", "holdfast.py"):
        show = ["git", "show", f"{commit}:clients/python/{name}"]
        shown = subprocess.run(show, cwd=ROOT, capture_output=True, check=False)
        if shown.returncode != 0:
            pytest.skip(f"this clone lacks the release {commit}")
        (folder / name).write_bytes(shown.stdout)
    return [sys.executable, "-S", folder / "checkout.py"]


@pytest.mark.parametrize("kind", ["wait", "seat", "cart", "line"])
def test_checkouts_say_sold_after_an_exchange(nodes, released_checkout, kind):
    shop, order = Shop(nodes, int(kind in ("cart", "line"))), {"key": "o", "buyer": "ann"}
    client = shop.client
    if kind == "wait":
        terms = {"wait_ms": 600_000}
        client.put_item("x", {"limit_per_buyer": 1, "waiting": {}})
        hold = client.place_or_wait("x", **order, **terms).hold
        client.adjust("x", 1, key="in", reason="delivery")
    elif kind == "seat":
        terms = {"units": ["a.1.7"]}
        client.put_section("x", {"section": "a", "rows": ROWS})
        hold = client.place("x", **order, **terms).hold
    else:
        terms = {"lines": PARKING}
        Shop(nodes, 1, "parking", shop.tenant)
        hold = client.place("x", **order, **terms).hold
    sold = client.confirm(hold.id, key="o-confirm").hold
    give_away(shop, sold_line(shop, sold) if kind == "line" else sold)
    if "lines" in terms:
        client.return_units(sold.id if kind == "line" else sold_line(shop, sold).id, key="back")
    assert client.confirm(hold.id, key="o-confirm").hold.state == "returned"
    with WithTerms(shop, terms) as proxy:
        said = subprocess.check_output([*released_checkout, proxy.url, "x", "ann", "o"], text=True)
        repeat = call("checkout", {"item": "x", "buyer": "ann"}, key="o")
        [result] = shop.run("typescript", [proxy.url], [repeat])
    # Each checkout asks for the lines in vain, so the node's answer alone has decided.
    assert (said.strip(), result["outcome"], len(proxy.reads)) == ("sold", "sold", 2)
