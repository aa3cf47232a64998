"""Values that cannot be sent as they are meant, and unusual ones that can.

values.mjs has the TypeScript client's cases, and tests/cli/client.rs those of the Rust client.
"""

import socket
import subprocess
from dataclasses import replace
from datetime import date, datetime
from math import inf, nan

import pytest
from holdfast import HoldfastError, Stock
from test_clients import HERE, NODE_TEST, Shop

ROW = Stock("x", "on-sale", available=1, held=0, sold=0, shipped=0, total=1, revision=1)
NOT_INTEGERS = [nan, inf, 1.5, 2**53, -(2**53), True, "2", [1]]

# Each row: a method, its arguments, its options, and a word of the error.
WRONG = [
    *(
        (method, ["x"], {"key": "k", name: value}, name)
        for method, name in [
            ("place", "quantity"),
            ("place", "ttl_ms"),
            ("confirm", "quantity"),
            ("return_units", "quantity"),
            ("extend", "ttl_ms"),
        ]
        for value in NOT_INTEGERS
    ),
    *(
        (method, ["x"], {"key": "k", "units": value}, "units")
        for method in ["place", "confirm", "return_units"]
        for value in ["a.1.1", "", {"a.1.1"}, [None], [1], iter(["a.1.1"])]
    ),
    *(
        ("place", ["x"], {"key": "k", "lines": value}, "lines")
        for value in [
            "",
            {},
            {"item": "cap"},
            ["cap"],
            [{}],
            [{"item": "cap", "qty": 2}],
            [{"item": "cap", "quantity": nan}],
            [{"item": "cap", "units": "a.1.1"}],
        ]
    ),
    *(("place", [value], {"key": "k"}, "item") for value in [None, "", b"x", 7]),
    *(("release", [value], {"key": "k"}, "hold_id") for value in [None, ""]),
    *(("confirm", ["x"], {"key": value}, "key") for value in [None, "", " k", "k\n", "é", 7]),
    ("place", ["\ud800"], {"key": "k"}, "surrogate"),
    ("place", ["x"], {"key": "k", "buyer": 7}, "buyer"),
    ("place", ["x"], {"key": "k", "adjacent": "no"}, "adjacent"),
    ("confirm", ["x"], {"key": "k", "reacquire": "false"}, "reacquire"),
    ("place_or_wait", ["x"], {"key": "k", "buyer": "ann", "wait_ms": None}, "wait_ms"),
    ("place_or_wait", ["x"], {"key": "k", "buyer": None, "wait_ms": 1}, "buyer"),
    *(
        row
        for value in NOT_INTEGERS
        for row in [
            ("ship", ["x"], {"shipped": value}, "shipped"),
            ("count", [ROW, value], {"key": "k"}, "on_hand"),
            ("count", [ROW, 1], {"key": "k", "allowance": value}, "allowance"),
            ("count", [replace(ROW, shipped=value), 1], {"key": "k"}, "row.shipped"),
            ("count", [replace(ROW, revision=value), 1], {"key": "k"}, "row.revision"),
            ("set_allowance", [ROW, value], {"key": "k"}, "allowance"),
            ("place", ["x"], {"key": "k", "returns": {"hold": "h", "quantity": value}}, "returns"),
        ]
    ),
    ("count", [ROW, None], {"key": "k"}, "on_hand"),
    *(("count", [value, 1], {"key": "k"}, "row") for value in ["x", None, {"item": "x"}]),
    *(("stock", [value], {}, "items") for value in ["x", None, [""], [None]]),
    ("ship", [""], {}, "hold_id"),
    ("ship", ["x"], {"lines": "no"}, "lines"),
    ("place", ["x"], {"key": "k", "confirm": "no"}, "confirm"),
    (
        "place",
        ["x"],
        {"key": "k", "returns": {"hold": "h", "quantity": 1, "restock": 0}},
        "restock",
    ),
    ("adjust", ["x", -1], {"key": "k", "reason": "r", "only_free": None}, "only_free"),
    ("adjust_many", [{"item": "x"}], {}, "changes"),
    *(
        ("adjust_many", [[{"key": "k", "item": "x", "delta": 1}] * 500 + [change]], {}, "changes")
        for change in [
            {"item": "x", "delta": 1},
            {"key": "k", "item": "x", "delta": 0.5},
            {"key": "k", "item": "x", "on_hand": 1},
            {"key": "k", "row": ROW, "on_hand": None, "allowance": 1},
        ]
    ),
    ("holds_of", [None], {}, "buyer"),
    ("place", ["x"], {"key": "k", "replaces": {"id": "h"}}, "replaces"),
    *(
        ("place", ["x"], {"key": "k", "returns": value}, "returns")
        for value in ["h", {}, {"hold": "h"}, {"hold": "h", "qty": 1}, {"hold": "h", "units": "a"}]
    ),
    *(
        ("return_units", ["x"], {"key": "k", name: value}, name)
        for name in ["restock", "lines", "after_shipment"]
        for value in ["false", 0, None, []]
    ),
    *(
        row
        for value in [*NOT_INTEGERS, None]
        for row in [
            ("adjust", ["x", value], {"key": "k", "reason": "r"}, "delta"),
            ("set_total", ["x", value], {"key": "k", "revision": 1}, "total"),
            ("set_total", ["x", 1], {"key": "k", "revision": value}, "revision"),
        ]
    ),
    ("adjust", ["x", 1], {"key": "k", "reason": None}, "reason"),
    *(
        (method, [value], {}, "item")
        for method in ["get_item", "pause_item", "delete_item", "units", "list_adjustments"]
        for value in [None, ""]
    ),
    ("get_hold", [""], {}, "hold_id"),
    *((method, [""], {}, "item") for method in ["cancel_item", "return_sales", "list_sales"]),
    *((method, [""], {}, "tenant") for method in ["delete_tenant", "free_tenant"]),
    ("return_sales", ["x"], {"shipped": "no"}, "shipped"),
    ("delete_tenant", ["t"], {"erase_sales": "no"}, "erase_sales"),
    *(
        ("list_paid_orders", [], {name: value}, name)
        for name in ["sold_from", "sold_until"]
        for value in [datetime.fromisoformat("2027-01-05T00:00"), date(2027, 1, 5), 0]
    ),
    ("sales_report", [datetime.fromisoformat("2027-01-05T00:00+01:00"), "UTC"], {}, "day"),
    ("sales_report", ["2027-01-05", None], {}, "zone"),
    ("list_holds", [None], {"buyer": "ann"}, "item"),
    *(("put_item", ["x", value], {}, "definition") for value in [None, 5, [("total", 5)]]),
    *(("put_section", ["x", value], {}, "section") for value in ["a", {"rows": []}]),
    *(("events", [], {"types": value}, "types") for value in ["hold", [], [None]]),
    ("events", [], {"after": 7}, "after"),
    ("events", [], {"follow": "no"}, "follow"),
    ("availability", [""], {}, "item"),
    ("walk", ["holds"], {"item": "x", "buyer": None}, "buyer"),
    ("walk", ["holds"], {"item": ["x"]}, "item"),
    *(
        ("request", ["DELETE", path], {}, "path")
        for path in ["v1/items/x", "/v1/items/x#2", "/v1/items//pause", "/v1/items/x\n", None]
    ),
    ("request", ["GET /", "/v1/items"], {}, "method"),
    ("request", ["PUT", "/v1/items/x", '{"total": 1}'], {}, "body"),
    ("request", ["PUT", "/v1/items/x", {"hold": {"ttl_ms": nan}}], {}, "JSON"),
    ("request", ["PUT", "/v1/items/x", {"metadata": {"a": "\ud800"}}], {}, "surrogate"),
    *(("request", ["PUT", "/v1/items/x"], {"if_match": it}, "if_match") for it in ["", nan, True]),
]


@pytest.fixture
def uncalled():
    """The URL of a port to which nobody may connect."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        yield f"http://127.0.0.1:{listener.getsockname()[1]}"
        listener.setblocking(False)
        pytest.raises(BlockingIOError, listener.accept)


def test_python_raises_before_any_request(connect, uncalled):
    client = connect(uncalled, timeout=0.1)
    for method, arguments, options, word in WRONG:
        with pytest.raises((TypeError, ValueError), match=word):
            result = getattr(client, method)(*arguments, **options)
            pytest.fail(f"{method} {options}: {list(result) if method == 'walk' else result}")


def test_python_refuses_a_buyers_empty_choice_or_broken_text_without_a_request(connect, uncalled):
    client = connect(uncalled, timeout=0.1)
    results = [
        client.return_units("x", key="k", units=[]),
        client.place("x", key="k", buyer="\ud800"),
        client.place("x", key="k", buyer="ann", lines=[{"item": "hall", "units": []}]),
        client.place("x", key="k", returns={"hold": "h", "units": []}),
        client.count(ROW, 1, key="k", reason="\ud800"),
    ]
    assert {each.reason for each in results} == {"validation"}
    fields = [each.problem["errors"][0]["field"] for each in results]
    assert fields == ["units", "buyer", "lines.0.units", "returns.units", "reason"]


def test_python_refuses_malformed_settings(connect, uncalled):
    for url in ["", "http://", "http://a:port", "http://a:1?b", "http://ann:secret@a:1"]:
        pytest.raises(ValueError, connect, url)
    for value in [nan, 0, -1, "5", None]:
        for name in ["timeout", "attempt_timeout"]:
            pytest.raises((TypeError, ValueError), connect, uncalled, **{name: value})


def test_python_sends_unusual_values_as_they_are_meant(connect, nodes):
    shop = Shop(nodes, 9, "é x")
    client = connect(nodes, tenant=shop.tenant, timeout=inf, attempt_timeout=inf)
    hold = client.place("é x", 3.0, key="..", buyer=None, lines=()).hold
    assert client.confirm(hold.id, key="pay", quantity=None).hold.sold == 3
    assert client.place("é x", 0, key="none").reason == "validation"
    assert client.place("é x", 99, key=".", again=True).problem["retry_same_key"] is False
    assert client.request("get", "/v1/items/é x")["item"] == "é x"
    assert [each["id"] for each in client.walk("holds", item="é x", limit=1)] == [hold.id]


def test_python_sets_a_total_only_at_the_revision_that_it_read(connect, nodes):
    shop = Shop(nodes, 1)
    client = connect(nodes, tenant=shop.tenant, timeout=60)
    read = client.exchange("GET", f"{shop.path}?consistency=leader")

    def set_total(total, if_match):
        path, body = f"{shop.path}/adjustments", {"set_total": total}
        return client.request("POST", path, body, key=f"to-{total}", if_match=if_match)

    changed = set_total(5, read.etag)
    with pytest.raises(HoldfastError, match="revision-mismatch"):
        set_total(6, read.body["revision"])
    assert set_total(7, changed["revision"])["total"] == 7


def test_typescript(nodes):
    subprocess.run([*NODE_TEST, HERE / "values.mjs", nodes[0]], check=True)
