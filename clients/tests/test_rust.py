"""The calls that only the Rust client has."""

import re

import pytest
from test_catalogue import call, has, run
from test_checkout import HOLD, ORDER, X, check, checkout, place
from test_clients import OPENAPI, ROOT, Shop
from test_seats import shop  # noqa: F401


def test_reservation_has_every_member_of_the_document():
    source = (ROOT / "clients/rust/src/client/reservation.rs").read_text()
    [fields] = re.findall(r"^pub struct Reservation \{$(.*?)^\}", source, re.DOTALL | re.MULTILINE)
    members = set(re.findall(r"pub (\w+):", fields)) - {"replayed"}
    assert members == OPENAPI["components"]["schemas"]["Hold"]["properties"].keys()


@pytest.mark.parametrize(("purchase", "target"), [(HOLD, "x"), (ORDER, X)], ids=["hold", "order"])
def test_key_is_voided_or_shows_its_hold(shop_node, purchase, target):
    store = Shop(shop_node, 1)
    made = {"id": place(store.client, "used", purchase).id}

    def both(verb):
        calls = [call(verb, target, key=key, buyer="ann") for key in ("used", "a/b ?")]
        return run(store, "rust", *calls)

    assert has(both("void"), [made, None])
    assert has(both("receipt"), [{"state": "committed", "hold": made}, {"state": "voided"}])


def test_line_ships_in_part_and_then_with_its_order(shop_node):
    store = Shop(shop_node, 3)
    order = place(store.client, "o", ORDER | {"lines": [{"item": "x", "quantity": 3}]}, "confirm")
    part = run(store, "rust", call("ship", order.lines[0].id, shipped=2, lines=True))
    whole = run(store, "rust", call("ship", order.id, lines=True))
    assert (part["hold"]["shipped"], whole["hold"]["lines"][0]["shipped"]) == (2, 3)


def test_checkout_goes_on_after_an_error_of_the_shop(shop_node):
    store = Shop(shop_node, 2)
    cases = [
        (checkout("a", ORDER, fails="charge"), "error charge"),
        (checkout("b", ORDER, charge=False, fails="refund"), "error charge refund"),
        (checkout("c", ORDER | {"confirm": True}), "error"),
        (checkout("", ORDER), "error"),
    ]
    check(store, "rust", cases)
    cases = [
        (checkout("a", ORDER), "sold charge"),
        (checkout("b", ORDER), "not-sold hold-released refund"),
        # An unknown item may have been deleted with the sale, and its keys cannot be voided.
        (checkout("gone", HOLD | {"item": "z"}), "pending outcome-unknown"),
    ]
    check(store, "rust", cases)
