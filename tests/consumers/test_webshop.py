"""Single cases of examples/webshop, its command, and its excerpts in the manual."""

import os
import random
import re
import signal
import subprocess
import sys
from collections import Counter
from contextlib import ExitStack, closing
from functools import partial
from itertools import count
from pathlib import Path
from unittest.mock import patch
from uuid import uuid4

import pytest
from holdfast import Client, Done, NotSold, Pending, Refused, Sold
from proxy import Proxy
from servers import run, wait_until
from shop_rig import Rig, failures_in
from test_walkthroughs import ROOT
from webshop import changes, jobs, packing, prices, purchases, returns, selling

BLOCKS = re.findall(r"(?ms)^```python\n(.*?)^```", (ROOT / "docs/guides/checkout.md").read_text())
SETUP = BLOCKS[0]
PRICES = {"mug": 1200, "cap": 700, "lamp": 4500}
WAITING_LIST = {"waiting": {}, "limit_per_buyer": 9, "buyer_required": True}
WAIT = {"buyer": "bob", "reference": "7", "item": "lamp", "wait_ms": 600_000}
ONE_MUG = {"item": "mug", "quantity": 1}


class Shop(Rig):
    """A new tenant with nine mugs, nine caps and one lamp. It has no random faults."""

    def __init__(self, urls, folder):
        self.tenant = uuid4().hex
        connect = partial(Client, urls, tenant=self.tenant, timeout=60)
        super().__init__(connect, folder / self.tenant)
        for item, cents in PRICES.items():
            rules = {"total": 1} | WAITING_LIST if item == "lamp" else {"total": 9}
            self.client.put_item(item, rules)
            prices.set_price(self.shop, item, cents)

    @property
    def client(self):
        return self.shop.client

    def begin(self, key, reference=None, **units):
        lines = [{"item": item, "quantity": number} for item, number in units.items()]
        return selling.begin(self.shop, key, {"buyer": key, "reference": reference, "lines": lines})

    def buy(self, key, reference=None, **units):
        self.begin(key, reference, **units)
        self.pay(key)
        return purchases.read_order(self.shop, key)

    def wait_and_pay(self):
        """Lets Bob wait for Ann's lamp, and pay for it. His callback has not come yet."""
        self.begin("ann", lamp=1)
        assert selling.begin(self.shop, "bob", WAIT).reason == "waiting"
        self.provider.decline("ann")
        self.settle()
        self.provider.pay("bob")

    def available(self, item):
        return self.client.availability(item, linearizable=True)["available"]

    def note_texts(self):
        return self.shop.db.column("SELECT text FROM notes")

    def packed(self):
        jobs.pack(self.shop)
        parcels = packing.parcels(self.shop)
        return [(line.item, line.units) for parcel in parcels for line in parcel.contents]


@pytest.fixture
def shop(shop_node, tmp_path):
    with closing(Shop(shop_node, tmp_path)) as shop:
        yield shop


@pytest.fixture
def killed_at_each_step(shop_node, tmp_path, caplog):
    """Yields a new shop for each step of a call, after a kill there and a run of the job."""

    def each(prepare, call, *args, **named):
        for step in count(1):
            shop = shops.enter_context(closing(Shop(shop_node, tmp_path)))
            prepare(shop)
            if shop.kill_at(step, call, *args, **named):
                assert step > 3, "the call has fewer steps than the test is about"
                return
            print("killed before step", step)
            shop.settle()
            yield shop
            assert not shop.has_work() and not shop.notes() and not failures_in(caplog)

    with ExitStack() as shops:
        yield each


def test_excerpts_of_the_manual_are_whole_parts_of_their_files():
    excerpts = [it.split("\n", 1) for it in BLOCKS if it.startswith("# examples/")]
    assert excerpts
    for heading, text in excerpts:
        source = (ROOT / heading.removeprefix("# ")).read_text()
        assert f"\n\n\n{text}\n\n" in f"{source}\n\n", heading


def test_command_prints_what_its_page_shows(binary):
    env = {"PYTHONPATH": f"{ROOT / 'clients/python'}:{ROOT / 'examples'}"}
    # Without `site`, the shop finds only the standard library and the client.
    output = run(sys.executable, "-S", "-m", "webshop", "--holdfast", binary, env=env)
    assert f"```text\n{output}\n```" in (ROOT / "examples/webshop/README.md").read_text()


def test_job_makes_a_paid_change_whose_callback_is_lost(killed_at_each_step):
    def prepare(shop):
        shop.buy("ann", mug=1)
        shop.settle()
        changes.begin(shop.shop, "more", "ann", added=[{"item": "cap"}])
        shop.provider.pay("more")

    for shop in killed_at_each_step(prepare, jobs.settle):
        assert (shop.net_cents("ann", "more"), shop.available("cap")) == (1900, 8)


@pytest.mark.parametrize(
    "added", [{"item": "cap", "quantity": 10}, {"item": "cap", "section": "none"}]
)
def test_job_refunds_a_paid_change_that_cannot_be_made(shop, added):
    shop.buy("ann", mug=1)
    changes.begin(shop.shop, "more", "ann", added=[added])
    shop.provider.pay("more")
    shop.settle()
    assert (shop.payment("more"), shop.net_cents("ann", "more")) == ("cancelled", 1200)
    assert not shop.has_work()


def test_money_after_the_end_goes_back_without_a_callback(shop):
    shop.buy("ann", mug=1)
    with patch.object(changes, "PAY_WITHIN_SECONDS", -1):
        overdue = changes.begin(shop.shop, "more", "ann", added=[{"item": "cap"}])
    assert isinstance(overdue, Refused)
    shop.begin("bob", cap=1)
    shop.provider.decline("bob")
    shop.settle()
    for key in "more", "bob":
        shop.provider.pay(key)
    shop.settle()
    assert shop.payments() == {"ann": "paid", "more": "cancelled", "bob": "cancelled"}
    assert shop.available("cap") == 9


def test_review_waits_for_a_change_without_an_answer(shop, shop_node):
    shop.buy("ann", mug=1)
    changes.begin(shop.shop, "more", "ann", added=[{"item": "cap"}])
    shop.provider.pay("more")
    with (
        Proxy(shop_node[0].removeprefix("http://"), ["gateway 404 json"]) as proxy,
        patch.object(shop.shop, "client", Client(proxy.url, tenant=shop.tenant)),
    ):
        shop.settle()
    assert shop.has_work() and shop.available("cap") == 8
    shop.settle()
    assert (shop.net_cents("ann", "more"), shop.notes()) == (1900, [])


def test_basket_that_raises_stops_no_other_purchase(shop, caplog):
    broken = {"buyer": "bob", "lines": [{"item": "mug", "quantity": "2"}]}
    purchases.insert(shop.shop, "broken", broken, {"mug": 1200})
    shop.begin("ann", mug=1)
    shop.provider.pay("ann")
    shop.settle()
    assert shop.state("purchases", "ann") == "sold"
    assert failures_in(caplog) == ["broken has failed; the next run tries again"]
    assert shop.notes() == [("settle", "broken")]


@pytest.mark.parametrize(
    ("key", "line"),
    [
        *(("k", {"item": "mug", "quantity": it}) for it in ("2", 1.5, 0, -1, 2**53 - 1, True)),
        ("k", {"item": "mug", "qty": 2}),
        ("k", {"item": "mug", "from": ["cap"]}),
        ("k", {"item": "mug", "units": []}),
        ("k", {"quantity": 1}),
        *(("k", {"from": it}) for it in ("mug", [], [5])),
        *((key, ONE_MUG) for key in ("ü", '"k"', "", "k" * 101)),
    ],
)
def test_malformed_request_is_neither_stored_nor_charged(shop, key, line):
    shop.buy("ann", mug=1)
    with pytest.raises(ValueError):
        selling.begin(shop.shop, key, {"buyer": "bob", "lines": [line]})
    with pytest.raises(ValueError):
        changes.begin(shop.shop, key, "ann", added=[line])
    assert not shop.has_stored(key) and shop.payments() == {"ann": "paid"}


@pytest.mark.parametrize(
    "terms",
    [
        *({"lines": [ONE_MUG], name: 1000} for name in ("confirm", "wait_ms", "reference")),
        *({"lines": [ONE_MUG], "buyer": it} for it in ("", "b" * 129, " b", "b\nb", None)),
        *({"lines": it} for it in (ONE_MUG, ["mug"], None)),
        {"item": "mug", "qty": 3},
        {"item": "mug", "from": ["cap"]},
        {"item": "mug", "ttl_ms": "1000"},
        {"item": "lamp", "wait_ms": 1000, "row": "A"},
        {"item": "ghost"},
        {"item": "mug", "region": "mars"},
    ],
)
def test_purchase_that_would_never_get_a_verdict_is_not_stored(shop, terms):
    prices.set_price(shop.shop, "ghost", 5)
    with pytest.raises(ValueError):
        selling.begin(shop.shop, "bob", {"buyer": "bob"} | terms)
    assert not shop.has_stored("bob") and not shop.payments()


@pytest.mark.parametrize("returned", [{"item": "mug"}, {"quantity": 1}, ONE_MUG | {"restock": 0}])
def test_malformed_return_takes_no_surcharge(shop, returned):
    shop.buy("ann", mug=1)
    with pytest.raises(ValueError):
        changes.begin(shop.shop, "swap", "ann", returns=[returned], added=[{"item": "lamp"}])
    assert not shop.has_stored("swap") and shop.payments() == {"ann": "paid"}


def test_declined_change_keeps_no_price_for_later(shop):
    shop.buy("ann", mug=1)
    changes.begin(shop.shop, "declined", "ann", added=[{"item": "cap"}, ONE_MUG])
    shop.provider.decline("declined")
    shop.settle()
    for item in "mug", "cap":
        prices.set_price(shop.shop, item, 5000)
    changes.begin(shop.shop, "more", "ann", added=[{"item": "cap"}])
    shop.pay("more")
    shop.settle()
    assert (shop.net_cents("ann", "more"), shop.notes()) == (1200 + 5000, [])


def test_order_that_raises_stops_no_other_parcel_or_refund(shop):
    def failing_for(subject, call):
        def fail_or_call(first, *rest):
            if getattr(first, "id", first) == subject:
                raise OSError("no answer")
            return call(first, *rest)

        return fail_or_call

    first, _ = shop.buy("ann", mug=2), shop.buy("bob", mug=3)
    for key in "ann", "bob":
        changes.begin(shop.shop, f"{key}-less", key, returns=[ONE_MUG])
    with (
        patch.object(shop.client, "ship", failing_for(first.id, shop.client.ship)),
        patch.object(
            shop.provider, "pay_out", failing_for("ann/refund-after-0", shop.provider.pay_out)
        ),
    ):
        shop.settle()
        assert shop.packed() == [("mug", 2)]
    assert sorted(shop.notes()) == [("pack", first.id), ("settle", "ann")]
    assert (shop.net_cents("ann"), shop.net_cents("bob")) == (2400, 2400)
    shop.settle()
    assert (shop.net_cents("ann"), shop.packed()) == (1200, [("mug", 2), ("mug", 1)])
    assert not shop.notes()


@pytest.mark.parametrize("reference", [None, "same"])
def test_later_buyer_pays_the_later_price(shop, reference):
    """The recipe of rush.md sends no order number, and the versions of a basket share one."""
    shop.buy("ann", reference, mug=2)
    prices.set_price(shop.shop, "mug", 1500)
    shop.buy("bob", reference, mug=2)
    prices.set_price(shop.shop, "mug", 10)
    for key in "ann", "bob":
        changes.begin(shop.shop, f"{key}-less", key, returns=[ONE_MUG])
    shop.settle()
    assert (shop.net_cents("ann"), shop.net_cents("bob")) == (1200, 1500)


def test_key_gets_neither_the_payment_of_another_request_nor_a_missing_price(shop):
    shop.buy("ann", mug=1)
    with pytest.raises(ValueError, match="another request"):
        shop.begin("ann", cap=1)
    with pytest.raises(ValueError, match="another request"):
        changes.begin(shop.shop, "ann", "ann", added=[{"item": "cap"}])
    with pytest.raises(prices.NoPrice):
        shop.begin("bob", vase=1)
    assert not shop.has_stored("bob")


def test_lamp_from_a_waiting_list_is_an_order_to_ship(killed_at_each_step):
    for shop in killed_at_each_step(Shop.wait_and_pay, jobs.on_payment, "bob"):
        # The dashboard's "To ship" shows this list.
        assert [order.reference for order in shop.client.orders_to_ship()] == ["7"]
        assert (shop.packed(), shop.net_cents("bob")) == ([("lamp", 1)], 4500)
        returns.take_back(shop.shop, "back", "bob", after_shipment=True)
        shop.settle()
        assert (shop.net_cents("bob"), shop.available("lamp")) == (0, 1)


def test_lamp_becomes_an_order_after_a_pause_and_a_voided_key(shop):
    shop.wait_and_pay()
    [hold] = shop.client.list_holds("lamp", state="held")
    assert isinstance(shop.client.confirm(hold.id, key="by-hand"), Done)
    shop.client.pause_item("lamp")
    assert jobs.on_payment(shop.shop, "bob").reason == "item-paused"
    shop.settle()
    assert shop.notes() == [("settle", "bob")] and "paused" in shop.note_texts()[0]
    void = {"order": True, "buyer": "bob"}
    shop.client.request("POST", "/v1/receipts/bob%2Forder-1/void", void)
    shop.client.resume_item("lamp")
    assert isinstance(jobs.on_payment(shop.shop, "bob"), Pending)
    shop.settle()
    assert (shop.packed(), shop.net_cents("bob"), shop.notes()) == ([("lamp", 1)], 4500, [])


def test_callback_buys_no_second_lamp_after_the_item_is_made_anew(shop):
    shop.wait_and_pay()
    shop.settle()
    shop.client.delete_item("lamp", erase_sales=True)
    shop.client.put_item("lamp", {"total": 1} | WAITING_LIST)
    assert isinstance(jobs.on_payment(shop.shop, "bob"), Sold)
    assert shop.available("lamp") == 1


def test_staff_learns_of_a_single_hold_that_cannot_become_an_order(shop):
    shop.client.put_item("shoe", {"total": 90, "buckets": 3})
    prices.set_price(shop.shop, "shoe", 100)
    selling.begin(shop.shop, "ann", {"buyer": "ann", "item": "shoe"})
    shop.pay("ann")
    shop.settle()
    assert set(shop.notes()) == {("check", "ann")}
    assert shop.net_cents("ann") == 100 and not shop.has_work()


def test_partial_refund_is_paid_once(killed_at_each_step):
    def prepare(shop):
        shop.buy("ann", mug=3)
        changes.begin(shop.shop, "less", "ann", returns=[ONE_MUG])

    for shop in killed_at_each_step(prepare, jobs.settle):
        assert shop.net_cents("ann") == 2400
        changes.begin(shop.shop, "still-less", "ann", returns=[ONE_MUG])
        shop.settle()
        assert shop.net_cents("ann") == 1200


def test_order_that_is_returned_before_the_shop_has_booked_it_is_refunded(shop):
    shop.begin("ann", "7", mug=1)
    shop.provider.pay("ann")
    [order] = shop.client.find_orders("7")
    shop.client.confirm(order.id, key="before-the-crash")
    shop.client.return_units(order.id, key="by-hand")
    assert isinstance(jobs.on_payment(shop.shop, "ann"), NotSold)
    assert shop.net_cents("ann") == 0


def test_books_agree_after_real_kills_of_the_shop_and_of_nodes(start_cluster, processes, tmp_path):
    """`WEBSHOP_SEED=7` chooses other kills."""
    urls, customers, served, kills = start_cluster(), 6, 0, 0
    dice = random.Random(os.environ.get("WEBSHOP_SEED", "0"))
    rig = Rig(partial(Client, urls, timeout=60), tmp_path / "shop")
    rig.shop.client.put_item("mug", {"total": 50} | WAITING_LIST)
    rig.shop.client.put_item("cap", {"total": 50})
    for item, cents in PRICES.items():
        prices.set_price(rig.shop, item, cents)
    # An open connection would spare the shop the recovery of its database.
    rig.close()

    program = [sys.executable, Path(__file__).with_name("webshop_process.py"), ",".join(urls)]
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True, "bufsize": 1}
    while served < customers:
        steps_left = dice.randint(5, 40)
        command = [*program, rig.folder, str(served), str(customers)]
        with subprocess.Popen(command, env={"PYTHONPATH": ":".join(sys.path)}, **pipes) as process:
            for line in process.stdout:
                if line == "served\n":
                    served += 1
                elif (steps_left := steps_left - 1) > 0:
                    process.stdin.write("\n")
                else:
                    process.kill()
                    kills += 1
        assert process.returncode == -signal.SIGKILL or served == customers
        assert kills < 200, "the shop makes no progress"
        if kills in (2, 4, 6):
            processes[urls[kills % 3]].restart()
    assert kills > 6

    rig.start()
    with closing(rig):

        def is_finished():
            rig.settle()
            jobs.pack(rig.shop)
            return not rig.has_work() and not list(rig.shop.client.orders_to_ship())

        wait_until("the jobs have nothing left", is_finished)
        packed = Counter()
        for parcel in packing.parcels(rig.shop):
            packed.update({(parcel.order_id, it.item): it.units for it in parcel.contents})
        for number in range(customers):
            key, kept = f"buy-{number}", 0 if number % 3 == 0 else 1
            order_id = purchases.order_id(rig.shop, key)
            assert rig.net_cents(key, f"add-{number}") == kept * 1900, key
            assert packed[order_id, "mug"] == packed[order_id, "cap"] == kept, key
        for item in "mug", "cap":
            stock = rig.shop.client.availability(item, linearizable=True)
            assert (stock["sold"], stock["held"]) == (4, 0), item
        assert not rig.notes()


def test_cancellation_refuses_the_key_of_another_request(shop):
    for key in "ann", "bob":
        shop.buy(key, mug=2)
    changes.begin(shop.shop, "less", "bob", returns=[ONE_MUG])
    for _ in range(2):
        assert isinstance(returns.take_back(shop.shop, "stop", "ann"), Done)
    for key in "stop", "less":
        with pytest.raises(ValueError, match="another request"):
            returns.take_back(shop.shop, key, "bob")
    assert shop.packed() == [("mug", 1)]


def test_staff_learns_of_an_order_with_a_deleted_ticket(shop):
    shop.client.put_item("show", {"total": 9, "ships": False})
    prices.set_price(shop.shop, "show", 500)
    shop.buy("ann", show=2)
    shop.buy("bob", mug=1)
    shop.settle()
    shop.client.delete_item("show", erase_sales=True)
    wait_until("it is erased", lambda: purchases.read_order(shop.shop, "ann").missing_lines)
    for key in "ann", "bob":
        purchases.request_review(shop.shop, key)
    shop.settle()
    assert (shop.notes(), shop.net_cents("ann")) == ([("check", "ann")], 1000)
