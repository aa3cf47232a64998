"""The rule of examples/webshop: nothing is packed unless the provider's present amount covers it.

Each case compares the parcels with the money that the provider has kept.
"""

import random
from unittest.mock import Mock, patch

import pytest
from holdfast import Client, Done, HoldfastError, NotSold, Refused
from servers import dev_node, wait_until
from shop_rig import Rig
from test_webshop import ONE_MUG, killed_at_each_step, shop
from webshop import changes, jobs, packing, prices, purchases, returns, selling

__all__ = ["killed_at_each_step", "shop"]

ONE_CAP = {"item": "cap", "quantity": 1}
BRIEF = {"ttl_ms": 1000, "max_ttl_ms": 1000, "max_lifetime_ms": 1000}


def offer_voucher(shop, cents):
    shop.client.put_item("voucher", {"total": 9, "ships": False})
    prices.set_price(shop.shop, "voucher", -cents)


def pass_on(shop, key, giver, units=1):
    """Passes a mug on, as the staff would with another tool. Returns the receiver's order."""
    lines = purchases.read_order(shop.shop, giver).lines
    given = {"hold": next(it.id for it in lines if it.item == "mug" and it.sold), "quantity": 1}
    wish = [{"item": "mug", "quantity": units}]
    return shop.client.place_order(wish, key=key, buyer=key, returns=given, confirm=True).hold


def add(shop, key, *lines, returns=()):
    changes.begin(shop.shop, key, "ann", returns=returns, added=lines)
    shop.pay(key)


@pytest.mark.parametrize("terms", [{"item": "cap", "lines": [{"item": "mug", "quantity": 9}]}, {}])
def test_purchase_has_either_an_item_or_lines(shop, terms):
    with pytest.raises(ValueError, match="either `item` or `lines`"):
        selling.begin(shop.shop, "ann", {"buyer": "ann"} | terms)
    assert not shop.has_stored("ann") and not shop.payments() and shop.available("mug") == 9


@pytest.mark.parametrize("has_callback", [True, False])
@pytest.mark.parametrize("key", ["ann", "more"])
def test_refund_at_the_provider_stops_the_parcel_and_is_not_paid_again(shop, key, has_callback):
    shop.buy("ann", mug=1)
    add(shop, "more", ONE_CAP)
    shop.settle()
    shop.provider.refund(key)
    if has_callback:
        jobs.on_payment(shop.shop, key)
    assert shop.packed() == [] and shop.notes() == [("unpaid", "ann")]
    returns.take_back(shop.shop, "back", "ann")
    shop.settle()
    assert (shop.net_cents("ann", "more"), shop.packed()) == (0, [])


def test_chargeback_of_a_parcel_is_reported_and_not_paid_again(shop):
    shop.buy("ann", mug=2)
    shop.settle()
    assert shop.packed() == [("mug", 2)]
    shop.provider.set_chargeback("ann", 2000)
    shop.settle()
    assert shop.notes() == [("unpaid", "ann")]
    returns.take_back(shop.shop, "back", "ann", after_shipment=True)
    shop.settle()
    assert (shop.provider.paid_out_cents("ann"), shop.net_cents("ann")) == (400, 0)


def test_order_is_packed_once_the_amount_covers_it_again(shop):
    shop.buy("ann", mug=1, cap=1)
    shop.provider.set_chargeback("ann", 701)
    changes.begin(shop.shop, "less", "ann", returns=[ONE_CAP])
    shop.settle()
    assert shop.packed() == [] and len(list(shop.client.orders_to_ship())) == 1
    shop.provider.set_chargeback("ann", 0)
    shop.settle()
    assert (shop.packed(), shop.net_cents("ann")) == ([("mug", 1)], 1200)


def test_refund_that_has_failed_is_not_paid_after_a_chargeback(shop):
    shop.buy("ann", mug=1)
    returns.take_back(shop.shop, "back", "ann")
    with patch.object(shop.provider, "pay_out", side_effect=OSError("no answer")):
        shop.settle()
    shop.provider.refund("ann")
    shop.settle()
    assert shop.net_cents("ann") == 0 and not shop.has_work()


def test_payout_that_arrives_late_is_not_paid_twice(shop):
    shop.buy("ann", mug=3)
    changes.begin(shop.shop, "less", "ann", returns=[ONE_MUG])
    pay_out = shop.provider.pay_out
    with patch.object(shop.provider, "pay_out", side_effect=OSError("no answer")) as lost:
        shop.settle()
    changes.begin(shop.shop, "still-less", "ann", returns=[ONE_MUG])

    def overtaken(*arguments):
        pay_out(*lost.call_args.args)
        pay_out(*arguments)

    with patch.object(shop.provider, "pay_out", overtaken):
        shop.settle()
    shop.settle()
    assert shop.net_cents("ann") == 1200 and not shop.has_work()


@pytest.mark.parametrize("is_returned", [True, False])
def test_chargeback_between_the_shipment_and_its_parcel_stops_the_parcel(shop, is_returned):
    packing.ship(shop.shop, shop.buy("ann", mug=1))
    shop.provider.refund("ann")
    assert shop.packed() == []
    if is_returned:
        returns.take_back(shop.shop, "back", "ann", after_shipment=True)
    else:
        shop.provider.pay("ann")
    assert shop.packed() == ([] if is_returned else [("mug", 1)])
    assert not packing.stored_order_ids(shop.shop)


@pytest.mark.parametrize(("cents", "packed"), [(9000, []), (500, [("jug", 1)])])
def test_late_payment_that_gets_another_item_must_cover_it(shop, cents, packed):
    shop.client.put_item("cup", {"total": 1, "hold": BRIEF})
    shop.client.put_item("jug", {"total": 1})
    prices.set_price(shop.shop, "cup", 900)
    prices.set_price(shop.shop, "jug", cents)
    selling.begin(shop.shop, "ann", {"buyer": "ann", "lines": [{"from": ["cup", "jug"]}]})
    wait_until("the order has expired", lambda: shop.available("cup") == 1)
    shop.client.place("cup", 1, key="rival", buyer="rival")
    shop.client.close_item("cup")
    shop.pay("ann")
    shop.settle()
    assert [line.item for line in purchases.read_order(shop.shop, "ann").lines] == ["jug"]
    assert (shop.packed(), shop.net_cents("ann")) == (packed, min(cents, 900))
    returns.take_back(shop.shop, "back", "ann", after_shipment=True)
    shop.settle()
    assert shop.net_cents("ann") == 0


def test_added_units_cost_todays_price_and_each_line_keeps_its_own(shop):
    first = shop.buy("ann", mug=1).lines[0]
    prices.set_price(shop.shop, "mug", 9000)
    add(shop, "more", {"item": "mug", "quantity": 3})
    prices.set_price(shop.shop, "mug", 10)
    shop.settle()
    assert shop.net_cents("ann", "more") == 1200 + 27_000
    added = purchases.read_order(shop.shop, "ann").lines[1]
    for key, line, left in ("new", added, 1200 + 18_000), ("old", first, 18_000):
        changes.begin(shop.shop, key, "ann", returns=[{"hold": line.id, "quantity": 1}])
        shop.settle()
        assert shop.net_cents("ann", "more") == left
    assert (shop.packed(), shop.notes()) == ([("mug", 2)], [])


def test_two_changes_keep_their_own_prices_through_a_crash(shop):
    for step in range(1, 6):
        key = f"ann-{step}"
        shop.client.put_item(key, {"total": 9})
        prices.set_price(shop.shop, key, 100)
        shop.buy(key, **{key: 1})
        for name, units, cents in ("cheap", 1, 200), ("dear", 5, 9000):
            prices.set_price(shop.shop, key, cents)
            changes.begin(shop.shop, f"{key}-{name}", key, added=[{"item": key, "quantity": units}])
            shop.provider.pay(f"{key}-{name}")
        shop.kill_at(step, jobs.on_payment, f"{key}-dear")
        jobs.on_payment(shop.shop, f"{key}-cheap")
        shop.settle()
        assert shop.net_cents(key, f"{key}-cheap", f"{key}-dear") == 45_300
    assert not shop.has_work() and not shop.notes()


def test_order_with_a_deleted_item_is_noted_and_neither_packed_nor_changed(shop):
    shop.buy("ann", mug=1)
    assert shop.packed() == [("mug", 1)]
    add(shop, "more", ONE_MUG, ONE_CAP)
    shop.settle()
    with pytest.raises(HoldfastError, match="choice-required"):
        shop.client.delete_item("mug")
    shop.client.delete_item("mug", erase_sales=True)
    wait_until("it is erased", lambda: purchases.read_order(shop.shop, "ann").missing_lines)
    assert (shop.packed(), shop.notes()) == ([("mug", 1)], [("check", "ann")])
    assert "deleted" in returns.take_back(shop.shop, "back", "ann").detail
    shop.settle()
    assert (shop.net_cents("ann", "more"), shop.available("cap")) == (3100, 8)


def test_deletion_between_the_shipment_and_its_parcel_is_noted(shop):
    order = shop.buy("ann", mug=1, cap=1)
    packing.ship(shop.shop, order)
    shop.client.delete_item("mug")
    wait_until("it is erased", lambda: purchases.read_order(shop.shop, "ann").missing_lines)
    assert (shop.packed(), shop.notes()) == ([], [("check", order.id)])


def test_units_that_nobody_has_paid_for_are_not_packed(shop):
    order = shop.buy("ann", mug=1)
    assert isinstance(shop.client.change(order.id, key="by-hand", lines=[ONE_MUG]), Done)
    foreign = shop.client.place_order([ONE_CAP], key="foreign", buyer="bob")
    shop.client.confirm(foreign.hold.id, key="by-hand")
    assert shop.packed() == [] and len(list(shop.client.orders_to_ship())) == 2
    assert sorted(shop.notes()) == [("check", "ann"), ("pack", foreign.hold.id)]


@pytest.mark.parametrize("units", [1, 5])
def test_receiver_of_an_exchange_is_left_to_the_staff(shop, units):
    shop.buy("ann", mug=2)
    gift = pass_on(shop, "dee", "ann", units)
    assert (shop.packed(), shop.notes()) == ([("mug", 1)], [("pack", gift.id)])
    with pytest.raises(LookupError):
        returns.take_back(shop.shop, "back", "dee")
    returns.take_back(shop.shop, "back", "ann", after_shipment=True)
    shop.settle()
    assert (shop.net_cents("ann"), shop.provider.paid_out_cents("dee")) == (1200, 0)


def test_job_does_not_ask_about_purchases_that_have_ended(shop):
    def calls_of_the_job():
        shop.settle()
        with patch.object(shop.shop, "provider", Mock(wraps=shop.provider)) as provider:
            shop.settle()
        return len(provider.mock_calls)

    idle = calls_of_the_job()
    for number in range(5):
        assert isinstance(shop.begin(f"fan-{number}", mug=10), NotSold)
    shop.begin("bob", mug=1)
    shop.provider.decline("bob")
    assert calls_of_the_job() == idle


def test_money_for_a_sold_out_purchase_goes_back_without_a_callback(killed_at_each_step):
    def prepare(shop):
        assert isinstance(shop.begin("ann", mug=10), NotSold)
        shop.settle()
        # A bank transfer names the key, although the shop has never asked for it.
        shop.provider.charge("ann", 12_000)
        shop.provider.pay("ann")

    for each in killed_at_each_step(prepare, jobs.settle):
        assert each.payments() == {"ann": "cancelled"}


def test_shop_refuses_to_start_on_a_cluster_that_cannot_pack(binary, tmp_path):
    by_item = dev_node(binary, "--set=cluster.homes=item")
    with by_item as url, pytest.raises(HoldfastError, match="holdfast regroup"):
        Rig(lambda: Client(url), tmp_path / "shop")
    assert not (tmp_path / "shop/shop.db").exists()


def test_shop_works_on_one_shard_without_the_flag(binary, tmp_path):
    with dev_node(binary, "--shards=1", "--set=cluster.homes=item") as url:
        rig = Rig(lambda: Client(url), tmp_path / "shop")
        rig.shop.client.put_item("mug", {"total": 2})
        prices.set_price(rig.shop, "mug", 1200)
        selling.begin(rig.shop, "ann", {"buyer": "ann", "lines": [ONE_MUG]})
        rig.pay("ann")
        add(rig, "more", ONE_MUG)
        jobs.pack(rig.shop)
        assert [len(parcel.contents) for parcel in packing.parcels(rig.shop)] == [2]
        rig.close()


@pytest.mark.parametrize("seed", range(12))
def test_giver_pays_for_the_units_kept_and_passed_on_less_the_discount(shop, seed):
    dice, mugs, passed_on, vouchers = random.Random(seed), 4, 0, seed % 2
    offer_voucher(shop, 2000)
    shop.buy("ann", mug=4, **({"voucher": 1} if vouchers else {}))
    while mugs:
        key = f"k{dice.random()}"
        step = dice.choice(["pass on", "cancel", "cancel all", "discount"])
        if step == "pass on":
            pass_on(shop, key, "ann")
            mugs, passed_on = mugs - 1, passed_on + 1
        elif step == "cancel":
            changes.begin(shop.shop, key, "ann", returns=[ONE_MUG])
            mugs -= 1
        elif step == "cancel all":
            returns.take_back(shop.shop, key, "ann")
            mugs = 0
        elif not vouchers:
            changes.begin(shop.shop, key, "ann", added=[{"item": "voucher"}])
            vouchers = 1
        shop.settle()
        assert shop.net_cents("ann") == max(1200 * (mugs + passed_on) - 2000 * vouchers, 0)
    assert shop.notes() == []


def test_debt_has_one_note_with_its_present_amount(shop):
    shop.buy("ann", mug=1)
    for cents in 1000, 300:
        shop.provider.set_chargeback("ann", cents)
        shop.settle()
        [note] = shop.note_texts()
        assert f"owes {cents} cents" in note and "cannot collect" in note
    returns.take_back(shop.shop, "back", "ann")
    shop.settle()
    assert (shop.notes(), shop.net_cents("ann")) == ([], 0)


def test_unpaid_orders_are_noted_and_keep_their_units_until_they_are_returned(shop):
    for key in "ann", "bob", "cy":
        shop.buy(key, mug=1)
    shop.settle()
    shop.client.count(shop.client.stock(["mug"])["mug"], 1, key="count")
    for key in "ann", "bob":
        shop.provider.refund(key)
    shop.settle()
    assert [it.short for it in shop.client.orders_to_ship()] == [0, 1, 1]
    assert (shop.packed(), sorted(shop.notes())) == ([], [("unpaid", "ann"), ("unpaid", "bob")])
    assert all("keeps its units" in text for text in shop.note_texts())
    for key in "ann", "bob":
        returns.take_back(shop.shop, f"{key}-back", key)
    shop.settle()
    assert (shop.packed(), shop.notes()) == ([("mug", 1)], [])


@pytest.mark.parametrize("is_returned_before", [True, False])
def test_parcel_after_an_earlier_one_has_only_the_paid_units(shop, is_returned_before):
    def take_one_back():
        changes.begin(shop.shop, "less", "ann", returns=[ONE_MUG | {"after_shipment": True}])

    order = shop.buy("ann", mug=3)
    shop.client.ship(order.lines[0].id, shipped=1)
    if is_returned_before:
        take_one_back()
    packing.ship(shop.shop, purchases.read_order(shop.shop, "ann"))
    shop.provider.set_chargeback("ann", 1200)
    if not is_returned_before:
        assert shop.packed() == []
        take_one_back()
    expected = ([("mug", 2)], []) if is_returned_before else ([("mug", 1)], [("check", order.id)])
    assert (shop.packed(), shop.notes()) == expected


def test_order_with_a_debt_takes_no_surcharge(shop):
    shop.buy("ann", mug=1)
    changes.begin(shop.shop, "before", "ann", added=[ONE_CAP])
    shop.provider.set_chargeback("ann", 1000)
    shop.pay("before")
    assert isinstance(changes.begin(shop.shop, "after", "ann", added=[ONE_CAP]), Refused)
    assert shop.payments() == {"ann": "paid", "before": "cancelled"}
    assert shop.available("cap") == 9
