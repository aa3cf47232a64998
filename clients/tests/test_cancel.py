"""Cancellations, sales by their time and the end of a tenant, with every client."""

import copy
import time
from concurrent.futures import ThreadPoolExecutor
from datetime import date, datetime, timedelta, timezone

import pytest
from ageing import ms_of
from holdfast import Cancellation, Held
from proxy import Proxy
from test_after_sale import each_implementation
from test_catalogue import ODD, call, error, has, in_parallel, now, run
from test_checkout import HOLD, ORDER, check, checkout, place, summary
from test_clients import Shop
from test_stock import each_language, eventually

BASKET = {"buyer": "ann", "lines": [{"item": "y"}, {"item": "x", "quantity": 2}]}
ENDED_BY_X = {"item": "x", "line": 1}
# One more than a page of returns or of orders.
MANY = 101


class Unfinished(Proxy):
    """Turns the successes of the first `count` requests into 202."""

    def __init__(self, node, script, count):
        self.count = count
        super().__init__(node, script)

    def forward(self, request):
        status, body, headers = super().forward(request)
        is_unfinished = status == 200 and len(self.requests) <= self.count
        return 202 if is_unfinished else status, body, headers


def shop_of_two_items(nodes):
    shop = Shop(nodes, 20)
    shop.client.put_item("y", {"total": 20})
    return shop


def first_held(placement):
    """Repeats a placement while the units of a new spread item are in transit."""
    return eventually(placement, lambda result: isinstance(result, Held)).hold


def slow_change(shop, verb):
    return call(verb, "x" if verb == "cancel_item" else shop.tenant)


def sell_in_turn(shop, *purchases):
    """Sells each purchase in a later millisecond than the one before it. Returns the holds."""
    holds = []
    for number, purchase in enumerate(purchases):
        holds.append(place(shop.client, f"k{number}", purchase, "confirm"))
        *_, sale = shop.client.list_sales("x")
        await_time_after(sale.sold_at)
    return holds


def await_time_after(moment):
    eventually(time.time, lambda seconds: seconds * 1000 > ms_of(moment) + 1)


def ids(rows):
    return [row["id"] for row in rows]


def row_of_tenant(shop, language):
    rows = run(shop, language, call("list_tenants"))
    [row] = [row for row in rows if row["tenant"] == shop.tenant]
    return row


@each_language
def test_cancellation_releases_unpaid_orders_on_every_shard(nodes, language):
    shop = Shop(nodes, 1, "y")
    shop.client.put_item(ODD, {"total": 40, "buckets": 4})
    lines = [{"item": "y"}, {"item": ODD}]
    basket = first_held(lambda: shop.client.place_order(lines, key="basket", buyer="ann"))
    single = first_held(lambda: shop.client.place(ODD, key="single", buyer="bob"))
    assert not run(shop, language, call("get_item", ODD)).get("cancelled")

    item = run(shop, language, call("cancel_item", ODD), script=["lose-answer", "pass"])
    assert has(item, {"item": ODD, "state": "closed", "cancelled": True}), item
    assert shop.client.availability(ODD, linearizable=True)["held"] == 0
    reads = call("get_hold", basket.id), call("get_hold", single.id)
    *holds, missing = run(shop, language, *reads, call("cancel_item", "none"))
    expected = [{"state": "released", "cancelled": {"item": ODD, "line": it}} for it in (1, None)]
    assert has(holds, expected), holds
    assert missing == error("not-found")
    eventually(shop.figures, lambda figures: figures["held"] == 0)


@pytest.mark.parametrize("verb", ["cancel_item", "delete_tenant"])
@each_implementation
def test_change_is_repeated_while_it_answers_202(shop_node, language, verb):
    shop = Shop(shop_node, 1)
    with Unfinished(shop.node, ["pass"], count=2) as proxy:
        [result] = shop.run(language, [proxy.url], [slow_change(shop, verb)])
    assert has(result, {"cancelled": True} if verb == "cancel_item" else None), result
    assert len(proxy.requests) >= 3


@pytest.mark.parametrize("then", ["pass", "403 forbidden", "503 overloaded"])
@pytest.mark.parametrize("verb", ["cancel_item", "delete_tenant"])
@each_implementation
def test_unfinished_change_is_unknown(shop_node, language, verb, then):
    shop = Shop(shop_node, 1)
    with Unfinished(shop.node, ["pass", then], count=1_000) as proxy:
        results = shop.run(language, [proxy.url], [slow_change(shop, verb)], timeout_ms=900)
    assert results == [error("outcome-unknown")]


@each_implementation
def test_old_basket_begins_no_charge_and_names_the_line_that_ended_it(shop_node, language):
    shop = shop_of_two_items(shop_node)
    place(shop.client, "basket", BASKET)
    place(shop.client, "single", HOLD)
    place(shop.client, "expired", BASKET | {"ttl_ms": 1})
    shop.client.cancel_item("x")
    ended = "not-sold hold-released refund"
    cases = [
        (checkout("basket", BASKET), ended),
        (checkout("expired", BASKET | {"ttl_ms": 1}, pay_within_ms=60_000), ended),
        (checkout("single", HOLD), ended),
        (checkout("new", BASKET, first_try=True), "not-sold item-closed"),
        (checkout("rest", BASKET | {"lines": BASKET["lines"][:1]}), "sold charge"),
    ]
    results = check(shop, language, cases)
    causes = [result["problem"]["hold"]["cancelled"] for result in results[:3]]
    assert causes == [ENDED_BY_X, ENDED_BY_X, {"item": "x"}]
    assert shop.figures() == {"held": 0, "sold": 0}


@pytest.mark.parametrize("purchase", [HOLD, BASKET], ids=["hold", "order"])
@each_implementation
def test_payment_that_arrives_after_the_cancellation_is_refunded(shop_node, language, purchase):
    shop = shop_of_two_items(shop_node)
    check(shop, language, [(checkout("k", purchase, charge=None), "pending payment charge")])
    shop.client.cancel_item("x")
    check(shop, language, [(checkout("k", purchase, paid=True), "not-sold hold-released refund")])
    assert shop.figures() == {"held": 0, "sold": 0}


@pytest.mark.parametrize("purchase", [HOLD, BASKET], ids=["hold", "order"])
@each_implementation
def test_charge_whose_confirm_comes_too_late_is_refunded_once(shop_node, language, purchase):
    shop = shop_of_two_items(shop_node)
    with Proxy(shop.node, ["pass", "stall", "pass"]) as proxy, ThreadPoolExecutor(1) as pool:
        paying = pool.submit(shop.run, language, [proxy.url], [checkout("k", purchase)])
        assert proxy.stalled.acquire(timeout=60)
        shop.client.cancel_item("x")
        proxy.resume.set()
        [result] = paying.result()
    assert summary(result) == "not-sold hold-released charge refund"
    assert result["problem"]["hold"]["cancelled"]["item"] == "x"
    assert shop.figures() == {"held": 0, "sold": 0}


@each_implementation
def test_paid_order_is_still_sold_after_the_cancellation(shop_node, language):
    shop = shop_of_two_items(shop_node)
    purchases = {"basket": BASKET, "order": ORDER, "single": HOLD}
    check(shop, language, [(checkout(*it), "sold charge") for it in purchases.items()])
    shop.client.cancel_item("x")
    repeats = [checkout(*it, paid=paid) for it in purchases.items() for paid in (False, True)]
    check(shop, language, [(it, "sold") for it in repeats])
    assert shop.figures() == {"held": 0, "sold": 4}

    # The shop refunds what it takes back in bulk, so a late callback must not refund it again.
    shop.client.return_sales("x")
    results = run(shop, language, *repeats)
    assert [it["payments"] for it in results] == [[]] * len(repeats), results
    assert [it["outcome"] for it in results] == ["sold"] * 2 + ["not-sold"] * 4, results


@each_implementation
def test_bulk_return_leaves_other_lines_and_shipped_units(shop_node, language):
    shop = shop_of_two_items(shop_node)
    shop.client.put_item("pass", {"total": 5, "includes": [{"item": "x"}, {"item": "y"}]})
    season = {"buyer": "bob", "lines": [{"item": "pass"}]}
    basket, bundle, parcel = sell_in_turn(shop, BASKET | {"reference": "7101"}, season, HOLD)
    shop.client.ship(parcel.id)
    assert run(shop, language, call("return_sales", "x")) == error("validation")

    shop.client.cancel_item("x")
    line = {"id": basket.lines[1].id, "order": basket.id, "reference": "7101", "buyer": "ann"}
    expected = [
        line | {"quantity": 2, "sold": 0, "returned_in_bulk": 2, "included": False},
        {"order": bundle.id, "sold": 0, "returned_in_bulk": 1, "included": True},
        {"id": parcel.id, "order": None, "sold": 1, "shipped": 1, "returned_in_bulk": 0},
    ]
    sales = run(shop, language, call("return_sales", "x"))
    assert has(sales, expected), sales
    order = run(shop, language, call("get_hold", basket.id))
    assert has(order["lines"], [{"sold": 1}, {"sold": 0, "returned_in_bulk": 2}]), order

    sales = run(shop, language, call("return_sales", "x", shipped=True))
    assert [(it["sold"], it["returned_in_bulk"]) for it in sales] == [(0, 2), (0, 1), (0, 1)]
    assert shop.figures() == {"held": 0, "sold": 0}


@each_implementation
def test_bulk_return_outlasts_lost_answers_and_resumes_after_an_error(shop_node, language):
    shop = Shop(shop_node, MANY, ODD)
    purchase = {"buyer": "ann", "lines": [{"item": ODD}]}
    in_parallel(lambda n: place(shop.client, f"k{n}", purchase, "confirm"), MANY)
    shop.client.cancel_item(ODD)
    return_all = call("return_sales", ODD)
    assert run(shop, language, return_all, script=["pass", "403 forbidden"]) == error("forbidden")
    assert shop.figures()["sold"] == 1

    sales = run(shop, language, return_all, script=["lose-answer", "pass", "cut", "pass"])
    assert [it["returned_in_bulk"] for it in sales] == [1] * MANY
    assert len(set(ids(sales))) == MANY
    assert shop.figures()["sold"] == 0
    orders = run(shop, language, call("list_paid_orders", item=ODD))
    assert ids(orders) == [it["order"] for it in sales]


@each_implementation
def test_sales_and_paid_orders_are_listed_by_item_and_time(shop_node, language):
    shop = shop_of_two_items(shop_node)
    place(shop.client, "unpaid", BASKET)
    first, single, second, third = sell_in_turn(shop, ORDER, HOLD, BASKET, ORDER)
    sales = run(shop, language, call("list_sales", "x"))
    assert ids(sales) == [first.lines[0].id, single.id, second.lines[1].id, third.lines[0].id]
    assert not any(it["undated"] for it in sales)

    east = timezone(timedelta(hours=5, minutes=30))
    times = [datetime.fromtimestamp(ms_of(it["sold_at"]) / 1000, east).isoformat() for it in sales]
    middle = {"sold_from": times[1], "sold_until": times[3]}
    calls = [call("list_sales", "x", **middle), call("list_sales", "none")]
    assert run(shop, language, *calls) == [sales[1:3], error("not-found")]
    filters = [{}, {"item": "y"}, middle, {"sold_until": times[2]}, {"sold_from": times[2]}]
    lists = run(shop, language, *(call("list_paid_orders", **it) for it in filters))
    expected = [[first, second, third], [second], [second], [first], [second, third]]
    assert [ids(it) for it in lists] == [[order.id for order in it] for it in expected]
    [order] = lists[1]
    assert has(order, {"sold_at": sales[2]["sold_at"], "lines": BASKET["lines"]}), order
    assert not order.get("undated")


@each_implementation
def test_report_sums_the_days_of_its_zone(shop_node, language):
    shop = shop_of_two_items(shop_node)
    basket = place(shop.client, "basket", BASKET, "confirm")
    shop.client.return_units(basket.lines[1].id, key="back", quantity=1)
    [sale] = shop.client.list_sales("x")
    # These two zones are 26 hours apart, so they never have the same date.
    zone, other_zone = "Etc/GMT-14", "Etc/GMT+12"
    day = datetime.fromtimestamp(ms_of(sale.sold_at) / 1000, timezone(timedelta(hours=14))).date()
    eve = str(day - timedelta(days=1))
    calls = [
        call("sales_report", str(day), zone),
        call("sales_report", eve, zone, last_day=str(day)),
        call("sales_report", eve, zone),
        call("sales_report", str(day), other_zone),
        call("sales_report", str(day), "Nowhere"),
    ]
    rows = [
        {"item": "x", "sold": 2, "returned": 1, "undated": 0},
        {"item": "y", "sold": 1, "returned": 0, "undated": 0},
    ]
    assert run(shop, language, *calls) == [rows, rows, [], [], error("malformed")]


@each_implementation
def test_recorded_sale_is_undated(shop_node, language):
    shop = Shop(shop_node, 1)
    shop.client.cancel_item("x")
    order = shop.client.record_order(ORDER["lines"], key="lost", buyer="ann").hold
    lists = run(shop, language, call("list_sales", "x"), call("list_paid_orders"))
    assert has(lists, [[{"undated": True, "sold_at": order.placed_at}]] * 2), lists


def test_python_takes_dates_and_gives_typed_results(connect, shop_node):
    shop = shop_of_two_items(shop_node)
    client = connect(shop_node, tenant=shop.tenant, timeout=60)
    place(shop.client, "paid", ORDER, "confirm")
    basket = place(shop.client, "basket", BASKET)
    assert client.cancel_item("x").cancelled
    assert client.get_hold(basket.id).cancelled == Cancellation("x", 1)
    [sale] = client.return_sales("x")
    assert list(client.list_sales("x")) == [sale]
    [order] = client.list_paid_orders(sold_from=datetime(2020, 1, 1, tzinfo=timezone.utc))
    assert (order.id, order.lines[0].returned_in_bulk) == (sale.order, 1)
    [row] = client.sales_report(date(2020, 1, 1), "UTC", last_day=date(2999, 1, 1))
    assert (row.item, row.sold, row.returned) == ("x", 1, 1)
    assert shop.tenant in {it.tenant for it in client.list_tenants()}


@each_implementation
def test_tenant_is_listed_deleted_and_freed(shop_node, language):
    shop = Shop(shop_node, 9, tenant=f"a+&=?#%2F {language}")
    place(shop.client, "paid", ORDER, "confirm")
    place(shop.client, "held", HOLD | {"quantity": 2})
    row = row_of_tenant(shop, language)
    assert has(row, {"state": "open", "items": 1, "held": 2, "sold": 1, "to_ship": 1}), row
    deletions = call("delete_tenant", shop.tenant), call("delete_tenant", "nobody")
    assert run(shop, language, *deletions) == [error("choice-required"), error("not-found")]

    lossy = {"script": ["lose-answer", "pass"]}
    erase = call("delete_tenant", shop.tenant, erase_sales=True)
    assert run(shop, language, erase, **lossy) is None
    assert has(row_of_tenant(shop, language), {"state": "deleted", "items": 0, "sold": 0})
    assert run(shop, language, call("get_item", "x")) == error("forbidden")

    assert run(shop, language, call("free_tenant", shop.tenant), **lossy) is None
    assert run(shop, language, call("get_item", "x"), call("list_paid_orders")) == [None, []]


@each_implementation
def test_late_callback_for_a_deleted_tenant_refunds_nothing(shop_node, language):
    shop = Shop(shop_node, 9)
    for key, purchase in [("order", ORDER), ("single", HOLD)]:
        sale = place(shop.client, key, purchase, "confirm")
        shop.client.ship(shop.client.get_hold(sale.id) if sale.order else sale.id)
    shop.client.delete_tenant(shop.tenant)
    callbacks = [
        checkout("order", ORDER, paid=True),
        checkout("order", ORDER, paid=True, first_try=True),
        checkout("order", ORDER),
        checkout("single", HOLD, paid=True),
    ]
    check(shop, language, [(it, "pending forbidden") for it in callbacks])


@each_implementation
def test_tenant_star_reads_the_events_of_all_tenants(shop_node, language):
    shops = [Shop(shop_node, 1) for _ in range(2)]
    start = now(shops[0])
    holds = {shop.tenant: place(shop.client, "k", HOLD).id for shop in shops}
    platform = copy.copy(shops[0])
    platform.tenant = "*"
    read = call("events", after=start, types=["hold.placed"], take=2)
    events, other = run(platform, language, read, call("get_item", "x"))
    assert {it["tenant"]: it["hold"]["id"] for it in events["events"]} == holds
    assert other == error("malformed")


@each_implementation
def test_event_of_one_tenant_names_none(shop_node, language):
    shop = Shop(shop_node, 1)
    result = run(shop, language, call("events", types=["item"], take=1))
    assert has(result["events"], [{"subject": "x", "tenant": None}]), result


@each_implementation
def test_success_of_a_gateway_is_no_result(shop_node, language):
    shop = Shop(shop_node, 1)
    changes = [call(verb, "none") for verb in ("cancel_item", "return_sales")]
    changes += [call(verb, "nobody") for verb in ("delete_tenant", "free_tenant")]
    reads = [call("list_sales", "x"), call("list_paid_orders"), call("list_tenants")]
    reads.append(call("sales_report", "2027-01-05", "UTC"))
    foreign = ["gateway 200 json"]
    results = run(shop, language, *changes, *reads, script=foreign, read_script=foreign)
    assert results[: len(changes)] == [error("outcome-unknown")] * len(changes)
    assert has(results[len(changes) :], [{"outcome": "error"}] * len(reads)), results
