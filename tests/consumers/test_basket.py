"""Runs examples/basket against a real node."""

import copy
import itertools
import os
import sys
import uuid
from pathlib import Path

import pytest
from basket import Basket, Till, Version
from holdfast import Client, Done, Held, Hold
from servers import run, wait_until

ROOT = Path(__file__).parent.parent.parent
FULL = {"mug": 3, "cap": 1}


class Crash(Exception):
    """The shop's process has died."""


class Shop:
    """A new tenant with three mugs and three caps, a database and a payment service."""

    def __init__(self, nodes: list[str]) -> None:
        self.client = Client(nodes, tenant=uuid.uuid4().hex, timeout=60)
        for item in "mug", "cap":
            self.client.request("PUT", f"/v1/items/{item}", {"total": 3}, key=item)
        self.basket, self.stored = Basket("b1", "ann"), Basket("b1", "ann")
        self.payments: list[str] = []
        self.saves_left = -1
        self.till = Till(self.client, self.save, self.charge, self.refund)

    def save(self, basket: Basket) -> None:
        self.saves_left -= 1
        if self.saves_left == 0:
            raise Crash
        self.stored = copy.deepcopy(basket)

    def charge(self, key: str, _: Hold) -> bool:
        self.payments.append(f"charge {key}")
        return True

    def refund(self, key: str) -> None:
        self.payments.append(f"refund {key}")

    def fill(self) -> None:
        for quantities in {"mug": 2, "cap": 3}, FULL:
            assert self.till.edit(self.basket, quantities) == "held"

    def held_and_sold(self) -> list[tuple[int, int]]:
        figures = [self.client.availability(item, linearizable=True) for item in ("mug", "cap")]
        return [(each["held"], each["sold"]) for each in figures]

    def lose_order(self) -> None:
        assert isinstance(self.client.release(str(self.basket.order), key="support"), Done)


@pytest.fixture
def shop(shop_node: list[str]) -> Shop:
    return Shop(shop_node)


def test_program_prints_what_its_page_shows(shop_node: list[str]) -> None:
    env = {"PATH": os.environ["PATH"], "PYTHONPATH": str(ROOT / "clients/python")}
    folder = ROOT / "examples/basket"
    output = run(sys.executable, folder / "run_basket.py", ",".join(shop_node), env=env)
    assert f"```text\n{output.strip()}\n```" in (folder / "README.md").read_text()


def test_refused_edit_keeps_the_old_list(shop: Shop) -> None:
    shop.fill()
    assert shop.till.edit(shop.basket, {"mug": 4}) in ("sold-out", "insufficient-stock")
    assert shop.till.edit(shop.basket, {}) == "validation"
    assert (shop.stored.current.quantities, shop.held_and_sold()) == (FULL, [(3, 0), (1, 0)])
    assert shop.till.edit(shop.basket, {"mug": 3}) == "held"
    assert shop.held_and_sold() == [(3, 0), (0, 0)]


def test_expired_basket_is_held_again_before_the_payment(shop: Shop) -> None:
    shop.client.put_order_book({"hold": {"ttl_ms": 1}})
    shop.fill()
    path = f"/v1/holds/{shop.basket.order}"
    wait_until("the expiry", lambda: shop.client.request("GET", path)["state"] == "expired")
    shop.client.put_order_book({"hold": {}})
    shop.till.checkout(shop.basket, FULL)
    assert (shop.stored.state, shop.held_and_sold()) == ("sold", [(0, 3), (0, 1)])


def test_basket_that_lost_a_line_before_the_payment_is_not_charged(shop: Shop) -> None:
    shop.fill()
    shop.lose_order()
    assert isinstance(shop.client.place("cap", 3, key="rival"), Held)
    assert shop.till.checkout(shop.basket, FULL) == "sold-out"
    assert (shop.stored.state, shop.payments) == ("open", [])
    shop.till.checkout(shop.basket, {"mug": 3})
    assert (shop.stored.state, shop.held_and_sold()) == ("sold", [(0, 3), (3, 0)])


def test_basket_that_is_lost_during_the_payment_is_refunded(shop: Shop) -> None:
    def charge(key: str, order: Hold) -> bool:
        shop.lose_order()
        return shop.charge(key, order)

    shop.till.charge = charge
    shop.till.checkout(shop.basket, FULL)
    assert (shop.stored.state, shop.payments) == ("cancelled", ["charge b1-1", "refund b1-1"])
    assert shop.held_and_sold() == [(0, 0), (0, 0)]


def test_basket_that_expires_during_the_payment_keeps_the_sold_id(shop: Shop) -> None:
    shop.basket = Basket("b1", "ann", "paying", current=Version("b1-1", FULL, None))
    shop.client.put_order_book({"hold": {"ttl_ms": 1, "max_ttl_ms": 1, "max_lifetime_ms": 1}})
    shop.till.charge = lambda *_: None
    assert shop.till.checkout(shop.basket, FULL) == "pending"
    wait_until("the expiry", lambda: shop.held_and_sold() == [(0, 0), (0, 0)])
    assert shop.till.checkout(shop.basket, FULL) == "pending"
    assert shop.till.checkout(shop.basket, FULL, paid=True) == "sold"
    assert isinstance(shop.client.ship(str(shop.stored.order)), Done)


def test_crash_before_any_save_sells_the_basket_once(shop_node: list[str]) -> None:
    for saves in itertools.count(1):
        shop = Shop(shop_node)
        shop.saves_left = saves
        try:
            shop.fill()
            shop.till.checkout(shop.basket, FULL)
            break
        except Crash:
            shop.basket = copy.deepcopy(shop.stored)
        shop.till.checkout(shop.basket, FULL)
        assert (shop.stored.state, shop.held_and_sold()) == ("sold", [(0, 3), (0, 1)]), saves
        assert len(shop.payments) == 1
    assert saves > 8
