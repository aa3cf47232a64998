"""Runs examples/basket against three real nodes."""

import copy
import itertools
import os
import socket
import sys
import uuid
from pathlib import Path

import pytest
from basket import Basket, Pending, Till
from holdfast import Client, Done, Held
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

    def charge(self, _: Basket) -> bool:
        self.payments.append("charge")
        return True

    def refund(self, _: Basket) -> None:
        self.payments.append("refund")

    def fill(self) -> None:
        for item, quantity in ("mug", 2), ("cap", 3), ("mug", 3), ("cap", 1):
            assert self.till.set_quantity(self.basket, item, quantity) is None

    def held_and_sold(self) -> list[tuple[int, int]]:
        figures = [self.client.availability(item, linearizable=True) for item in ("mug", "cap")]
        return [(each["held"], each["sold"]) for each in figures]

    def lose_cap(self) -> None:
        assert isinstance(self.client.release(self.basket.holds["cap"], key="support"), Done)


@pytest.fixture
def shop(nodes: list[str]) -> Shop:
    return Shop(nodes)


def test_program_of_the_page_sells_its_basket(nodes: list[str]) -> None:
    env = {"PATH": os.environ["PATH"], "PYTHONPATH": str(ROOT / "clients/python")}
    output = run(sys.executable, ROOT / "examples/basket/run_basket.py", ",".join(nodes), env=env)
    words = [line.split()[-1] for line in output.splitlines()]
    assert words == ["held", "held", "held", "sold-out", "held", "1}", "sold"]


def test_refused_edit_keeps_the_line_and_zero_removes_it(shop: Shop) -> None:
    shop.fill()
    assert shop.till.set_quantity(shop.basket, "mug", 4) in ("sold-out", "insufficient-stock")
    assert shop.till.set_quantity(shop.basket, "cap", 0) is None
    assert (shop.stored.quantities, shop.held_and_sold()) == ({"mug": 3}, [(3, 0), (0, 0)])


def test_expired_line_is_held_again_before_the_payment(shop: Shop) -> None:
    shop.client.request("PUT", "/v1/items/cap", {"hold": {"ttl_ms": 1}}, key="brief")
    shop.fill()
    old = shop.basket.holds["cap"]
    path = f"/v1/holds/{old}"
    wait_until("the expiry", lambda: shop.client.request("GET", path)["state"] == "expired")
    shop.client.request("PUT", "/v1/items/cap", {}, key="usual")
    shop.till.checkout(shop.basket, FULL)
    assert shop.basket.holds["cap"] != old
    assert (shop.stored.state, shop.held_and_sold()) == ("sold", [(0, 3), (0, 1)])


def test_line_that_is_lost_before_the_payment_is_not_charged(shop: Shop) -> None:
    shop.fill()
    shop.lose_cap()
    assert isinstance(shop.client.place("cap", 3, key="rival"), Held)
    for _ in range(2):
        shop.till.checkout(shop.basket, FULL)
    assert (shop.stored.state, shop.stored.quantities, shop.payments) == ("open", {"mug": 3}, [])
    shop.till.checkout(shop.basket, {"mug": 3})
    assert (shop.stored.state, shop.held_and_sold()) == ("sold", [(0, 3), (3, 0)])


def test_failed_confirm_returns_the_sold_lines_and_refunds(shop: Shop) -> None:
    def charge(basket: Basket) -> bool:
        shop.lose_cap()
        return shop.charge(basket)

    shop.fill()
    shop.till.charge = charge
    shop.till.checkout(shop.basket, FULL)
    assert (shop.stored.state, shop.payments) == ("cancelled", ["charge", "refund"])
    assert (
        shop.client.request("GET", f"/v1/holds/{shop.basket.holds['mug']}")["state"] == "returned"
    )
    assert shop.held_and_sold() == [(0, 0), (0, 0)]


def test_line_without_a_result_stops_the_checkout_before_the_payment(shop: Shop) -> None:
    shop.fill()
    shop.client.request("POST", "/v1/items/cap/pause", key="pause")
    pytest.raises(Pending, shop.till.checkout, shop.basket, FULL)
    assert (shop.stored.state, shop.stored.quantities, shop.payments) == ("open", FULL, [])


def test_confirm_without_an_answer_is_repeated_and_not_refunded(shop: Shop) -> None:
    def charge(basket: Basket) -> bool:
        shop.till.client = Client(f"http://127.0.0.1:{silent.getsockname()[1]}", timeout=0.2)
        return shop.charge(basket)

    shop.fill()
    shop.till.charge = charge
    with socket.create_server(("127.0.0.1", 0)) as silent:
        pytest.raises(Pending, shop.till.checkout, shop.basket, FULL)
    shop.till.client = shop.client
    shop.till.checkout(shop.stored, FULL)
    assert (shop.payments, shop.held_and_sold()) == (["charge"], [(0, 3), (0, 1)])


def test_crash_before_any_save_sells_the_basket_once(nodes: list[str]) -> None:
    for saves in itertools.count(1):
        shop = Shop(nodes)
        shop.saves_left = saves
        try:
            shop.fill()
            shop.till.checkout(shop.basket, FULL)
            break
        except Crash:
            shop.basket = copy.deepcopy(shop.stored)
        if shop.basket.state == "open":
            shop.fill()
        shop.till.checkout(shop.basket, FULL)
        assert (shop.stored.state, shop.held_and_sold()) == ("sold", [(0, 3), (0, 1)]), saves
    assert saves > 10
