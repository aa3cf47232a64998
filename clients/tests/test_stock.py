"""Shipments, counts, replacements and lists with the three clients, against three real nodes."""

import json
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import fields

import pytest
from holdfast import Done, Stock
from proxy import Proxy
from test_clients import DRIVERS, OPENAPI, Shop
from test_seats import PARKING, ROWS, call, run, verdicts

each_language = pytest.mark.parametrize("language", DRIVERS)


def sell(shop, key, quantity=None, **options):
    hold = shop.client.place(shop.item, quantity, key=key, buyer=key, **options).hold
    return shop.client.confirm(hold.id, key="pay").hold


def eventually(read, is_current):
    """Returns the first result that is current. Lists come from one node's replicas."""
    deadline = time.monotonic() + 60
    while not is_current(result := read()):
        assert time.monotonic() < deadline, result
    return result


def is_done(result):
    return isinstance(result, Done)


def row_of(shop, language):
    latest = shop.client.availability(shop.item, linearizable=True)
    read = {"call": "stock", "target": [shop.item], "options": {}}
    names = ("shipped", "revision", "sold")
    return eventually(
        lambda: run(shop, language, read)[0].get(shop.item),
        lambda row: row and all(row[name] == latest[name] for name in names),
    )


def ship(hold, **options):
    return {"call": "ship", "target": hold.id, "options": options}


def report(verb, row, units, key, **options):
    return {"call": verb, "target": row, "units": units, "options": {"key": key} | options}


@each_language
def test_count_uses_the_shipments_from_before_it(nodes, language):
    shop = Shop(nodes, 10, "é +&=/x")
    hold = sell(shop, "ann", 3)
    [part] = run(shop, language, ship(hold, shipped=1))
    row = row_of(shop, language)
    assert (part["hold"]["shipped"], row["shipped"], row.get("on_hand")) == (1, 1, None)
    [whole] = run(shop, language, ship(hold))
    [counted] = run(shop, language, report("count", row, 8, "c", allowance=-1, reason="take"))
    assert whole["hold"]["shipped"] == 3
    expected = {"outcome": "counted", "on_hand": 6, "allowance": -1, "shipped": 3, "short": 0}
    assert expected.items() <= counted.items()
    after = row_of(shop, language)
    assert (after["on_hand"], after["available"], after["revision"]) == (6, 5, counted["revision"])
    assert verdicts(run(shop, language, report("count", row, 9, "old"))) == ["revision-mismatch"]


@each_language
def test_allowance_outlasts_a_negative_count(nodes, language):
    shop = Shop(nodes, 0)
    run(shop, language, report("set_allowance", row_of(shop, language), 5, "a"))
    sell(shop, "ann", 2)
    [counted] = run(shop, language, report("count", row_of(shop, language), -1, "c"))
    assert (counted["on_hand"], counted["allowance"], counted["short"]) == (-1, 5, 3)


@each_language
def test_stock_splits_long_lists_and_omits_unknown_items(nodes, language):
    shop = Shop(nodes, 1)
    # The long names exceed a proxy's limit for a request line, the others a node's for items.
    names = [f"{n:03}" + "é" * 62 for n in range(100)] + [f"i{n}" for n in range(150)]
    known = [names[0], names[99], names[100], names[-1]]
    for name in known:
        Shop(nodes, 2, name, shop.tenant)
    read = {"call": "stock", "target": names + known, "options": {}}
    rows = eventually(lambda: run(shop, language, read)[0], lambda rows: len(rows) >= len(known))
    assert {name: row["available"] for name, row in rows.items()} == dict.fromkeys(known, 2)
    with Proxy(shop.node, ["pass"]) as proxy:
        assert shop.run(language, [proxy.url], [read | {"target": []}]) == [{}]
        assert not proxy.reads
        shop.run(language, [proxy.url], [read])
    assert max(map(len, proxy.reads)) < 8_000


@pytest.mark.parametrize("script", [["pass"], ["lose-answer"] * 3 + ["break", "pass"]], ids=len)
@each_language
def test_simultaneous_shipments_share_batches_and_get_their_own_answers(nodes, language, script):
    shop = Shop(nodes, 90)
    with ThreadPoolExecutor(30) as pool:
        holds = list(pool.map(lambda n: sell(shop, f"b{n}", 3), range(30)))
    calls = [ship(hold, shipped=n % 3 + 1) for n, hold in enumerate(holds)]
    with Proxy(shop.node, script) as proxy:
        results = shop.run(language, [proxy.url], calls)
    batches = [json.loads(it.body) for it in proxy.requests if it.path == "/v1/holds:batch"]
    assert batches[0]["operations"][0].keys() == {"op", "hold", "shipped"}
    seen = [(each["hold"]["id"], each["hold"]["shipped"]) for each in results]
    assert seen == [(each["target"], each["options"]["shipped"]) for each in calls]
    assert shop.client.availability("x", linearizable=True)["shipped"] == 60


@each_language
def test_sold_units_are_passed_on_and_seats_exchanged(nodes, language):
    shop = Shop(nodes, 3)
    returns = {"hold": sell(shop, "ann", 3).id, "quantity": 2}
    [passed] = run(shop, language, call("place", "x", "bob", returns=returns, confirm=False))
    assert (passed["hold"]["replaces"], shop.figures()) == (returns["hold"], {"held": 2, "sold": 1})
    hall = Shop(nodes, 0)
    hall.client.request("PUT", f"{hall.path}/sections/a", {"rows": ROWS}, key="plan")
    returns = {"hold": sell(hall, "ann", units=["a.1.1", "a.1.2"]).id, "units": ["a.1.2"]}
    move = call("place", "x", "bob", units=["a.1.9"], returns=returns, confirm=False)
    [moved] = run(hall, language, move)
    assert (moved["hold"]["units"], hall.figures()) == (["a.1.9"], {"held": 1, "sold": 1})


@each_language
def test_return_can_write_units_off_or_take_back_a_whole_cart(nodes, language):
    shop = Shop(nodes, 5)
    parking = Shop(nodes, 1, "parking", shop.tenant)
    plain, cart = sell(shop, "ann", 2), sell(shop, "bob", lines=PARKING)
    broken = call("return", plain.id, "broken", quantity=1, restock=False)
    results = run(shop, language, broken)
    results += run(shop, language, call("return", cart.id, "back", lines=True))
    assert verdicts(results) == ["done", "done"]
    assert shop.client.availability("x", linearizable=True)["available"] == 3
    eventually(parking.figures, lambda figures: figures["sold"] == 0)


@each_language
def test_simultaneous_buyers_of_a_bundle_take_its_parts(nodes, language):
    day = Shop(nodes, 20, "day")
    bundle = {"total": 99, "includes": [{"item": "day"}]}
    day.client.request("PUT", "/v1/items/pass", bundle, key="bundle")
    calls = [call("place", "pass", f"b{n}", quantity=1) for n in range(20)]
    with Proxy(day.node, ["pass"]) as proxy:
        results = day.run(language, [proxy.url], calls)
    assert any(request.path == "/v1/holds:batch" for request in proxy.requests)
    assert [line["included"] for each in results for line in each["hold"]["lines"]] == [True] * 20
    assert day.figures()["held"] == 20
    read = {"call": "stock", "target": ["pass"], "options": {}}
    row = eventually(lambda: run(day, language, read)[0]["pass"], lambda it: not it["available"])
    assert row["limited_by"] == "day"
    sold = day.client.confirm(results[0]["hold"]["id"], key="pay").hold
    eventually(lambda: day.client.ship(results[0]["hold"]["lines"][0]["id"]), is_done)
    run(day, language, call("return", sold.id, "back"))
    again = call("return", sold.id, "back", lines=False)
    [back] = eventually(
        lambda: run(day, language, again), lambda it: not it[0]["hold"].get("returning")
    )
    assert back["hold"]["stayed_sold"] == [0]


@each_language
def test_buyers_holds_are_listed_over_all_items_and_pages(nodes, language):
    shop, empty = Shop(nodes, 1_001), Shop(nodes, 0)
    buyer = "a&n n+é"
    shop.place_many(1_000, buyer)
    sold = shop.client.place("x", key="sold", buyer=buyer).hold
    shop.client.confirm(sold.id, key="pay")
    shop.client.ship(sold.id)
    rules = {"total": 0, "limit_per_buyer": 1, "waiting": {}}
    shop.client.request("PUT", "/v1/items/y", rules, key="list")
    shop.client.place_or_wait("y", key="wait", buyer=buyer, wait_ms=600_000)

    def listed(shop, **options):
        return run(shop, language, {"call": "holds_of", "target": buyer, "options": options})[0]

    holds = eventually(lambda: listed(shop), lambda holds: len(holds) >= 1_002)
    assert len({each["id"] for each in holds}) == len(holds) == 1_002
    assert [each["item"] for each in holds if each["state"] == "waiting"] == ["y"]
    [found] = eventually(lambda: listed(shop, state="sold"), lambda it: it and it[0].get("shipped"))
    assert (found["id"], found["shipped"]) == (sold.id, 1)
    assert listed(empty) == []


@each_language
def test_stock_is_read_for_a_buyers_region(nodes, language):
    shop, region = Shop(nodes, 3), "u&s +1"
    regions = {"eu": {"quota": 8, "floor": 6}, region: {"quota": 2}}
    rules = {"total": 10, "regions": regions, "local_regions": True}
    shop.client.request("PUT", "/v1/items/cam", rules, key="cam")

    def read(verb, target=None, **options):
        return run(shop, language, {"call": verb, "target": target, "options": options})[0]

    def figures(rows):
        return [(it["item"], it["state"], it["available"]) for it in rows]

    expected = [("cam", "on-sale", 4), ("x", "on-sale", 3)]
    eventually(lambda: figures(read("list_stock", region=region)), lambda it: it == expected)
    assert figures(read("stock", ["cam", "x"], region=region).values()) == expected
    assert figures(read("list_stock", prefix="c", region="asia")) == [("cam", "closed", 0)]
    assert read("stock", ["cam"])["cam"]["available"] == 10
    if language != "rust":
        for linearizable in (False, True):
            row = read("availability", "cam", region=region, linearizable=linearizable)
            assert figures([row]) == expected[:1]


def test_stock_type_matches_the_document():
    members = OPENAPI["components"]["schemas"]["Availability"]["properties"]
    assert {field.name for field in fields(Stock)} <= members.keys()
