"""Returns and swaps in examples/webshop, with bundles, discounts and parts without a price."""

from unittest.mock import patch

import pytest
from holdfast import Done, Pending, Refused
from shop_rig import failures_in
from test_webshop import ONE_MUG, killed_at_each_step, shop
from test_webshop_payments import ONE_CAP, offer_voucher
from webshop import changes, prices, purchases, returns, selling

__all__ = ["killed_at_each_step", "shop"]

ONE_TICKET = {"item": "ticket", "quantity": 1}
ONE_PAIR = {"item": "boots", "quantity": 1}


def offer(shop, item, cents, **rules):
    shop.client.put_item(item, {"total": 9} | rules)
    if cents is not None:
        prices.set_price(shop.shop, item, cents)


def buy_a_ticket(shop, part, cents):
    """Ann buys a ticket for 5,000, which includes a part that ships. Boots cost 9,000."""
    offer(shop, "boots", 9000)
    offer(shop, part, cents)
    offer(shop, "ticket", 5000, ships=False, includes=[{"item": part}])
    return shop.buy("ann", ticket=1)


def sold(shop):
    lines = purchases.read_order(shop.shop, "ann").lines
    return {line.item: line.sold for line in lines if line.sold}


def test_swap_of_a_ticket_whose_cap_has_shipped_is_refused_before_its_surcharge(shop):
    """The shop asked 4,000 for the boots, billed the cap too, and never packed them."""
    buy_a_ticket(shop, "cap", 1500)
    assert shop.packed() == [("cap", 1)]
    for _ in range(2):
        result = changes.begin(shop.shop, "swap", "ann", returns=[ONE_TICKET], added=[ONE_PAIR])
        assert isinstance(result, Refused) and "`cap`" in result.detail, result
    shop.settle()
    assert (shop.payments(), shop.net_cents("ann")) == ({"ann": "paid"}, 5000)
    assert (sold(shop), shop.notes()) == ({"ticket": 1, "cap": 1}, [])


@pytest.mark.parametrize("names_the_socks", [False, True])
def test_socks_that_follow_discounted_boots_are_refunded_in_full(shop, names_the_socks):
    """The return took the discount too, so Ann got nothing back and owed 600."""
    offer(shop, "boots", 9000)
    offer(shop, "socks", 700)
    offer_voucher(shop, 2000)
    shop.buy("ann", boots=1, voucher=1)
    assert shop.packed() == [("boots", 1)]
    socks = {"item": "socks", "quantity": 2}
    changes.begin(shop.shop, "more", "ann", added=[socks])
    shop.pay("more")
    assert shop.provider.received_cents("more") == 1400
    if names_the_socks:
        changes.begin(shop.shop, "back", "ann", returns=[socks])
    else:
        returns.take_back(shop.shop, "back", "ann")
    shop.settle()
    assert (shop.provider.paid_out_cents("ann"), shop.net_cents("ann", "more")) == (1400, 7000)
    assert (sold(shop), shop.notes()) == ({"boots": 1, "voucher": 1}, [])


@pytest.mark.parametrize(
    ("way", "kept_cents", "notes"),
    [
        ("change", 5000, []),
        ("whole order", 5000, []),
        ("with the pin", 0, []),
        ("another tool", 5000, [("check", "ann")]),
    ],
)
def test_ticket_whose_unpriced_pin_has_shipped_is_refused_refunded_or_noted(
    shop, caplog, way, kept_cents, notes
):
    """Every review failed in the log alone, and the shop kept 5,000."""
    order = buy_a_ticket(shop, "pin", None)
    assert shop.packed() == [("pin", 1)]
    if way == "change":
        assert isinstance(changes.begin(shop.shop, "back", "ann", returns=[ONE_TICKET]), Refused)
    elif way == "whole order":
        assert isinstance(returns.take_back(shop.shop, "back", "ann"), Refused)
    elif way == "with the pin":
        assert isinstance(returns.take_back(shop.shop, "back", "ann", after_shipment=True), Done)
    else:
        assert isinstance(shop.client.change(order.id, key="back", returns=[ONE_TICKET]), Done)
        purchases.request_review(shop.shop, "ann")
    shop.settle()
    assert (shop.net_cents("ann"), shop.notes()) == (kept_cents, notes)
    assert ("ticket" in sold(shop)) == (way in ("change", "whole order"))
    assert not shop.has_work() and not failures_in(caplog)


def test_swap_of_a_ticket_whose_cap_has_not_shipped_costs_the_difference(shop):
    buy_a_ticket(shop, "cap", 1500)
    changes.begin(shop.shop, "swap", "ann", returns=[ONE_TICKET], added=[ONE_PAIR])
    shop.pay("swap")
    shop.settle()
    assert (shop.net_cents("ann", "swap"), shop.packed()) == (9000, [("boots", 1)])


def test_surcharge_goes_back_if_the_cap_ships_while_the_buyer_pays(killed_at_each_step):
    def prepare(shop):
        buy_a_ticket(shop, "cap", 1500)
        result = changes.begin(shop.shop, "swap", "ann", returns=[ONE_TICKET], added=[ONE_PAIR])
        assert isinstance(result, Pending) and shop.packed() == [("cap", 1)]
        shop.provider.pay("swap")

    for each in killed_at_each_step(prepare, changes.make, "swap"):
        assert (each.net_cents("ann", "swap"), sold(each)) == (5000, {"ticket": 1, "cap": 1})


@pytest.mark.parametrize("includes", [[{"item": "mug"}], []])
def test_ticket_is_refused_for_a_part_that_its_item_no_longer_includes(shop, includes):
    buy_a_ticket(shop, "cap", 1500)
    assert shop.packed() == [("cap", 1)]
    shop.client.put_item("ticket", {"includes": includes, "sold_keep_parts": True})
    assert isinstance(changes.begin(shop.shop, "back", "ann", returns=[ONE_TICKET]), Refused)


def test_goods_bundle_is_refused_for_a_part_that_has_shipped_alone(shop):
    offer(shop, "set", 2000, includes=[{"item": "mug"}, {"item": "cap"}])
    order = shop.buy("ann", set=1)
    [cap] = [line for line in order.lines if line.item == "cap"]
    assert isinstance(shop.client.ship(cap.id, shipped=1), Done)
    assert "`cap` has shipped" in returns.take_back(shop.shop, "back", "ann").detail


def test_only_the_staff_returns_a_plain_ticket_beside_a_shipped_bundle(shop):
    offer(shop, "ticket", 5000, ships=False)
    offer(shop, "set", 2000, includes=[{"item": "mug"}])
    shop.buy("ann", ticket=1, set=1)
    assert shop.packed() == [("set", 1), ("mug", 1)]
    assert isinstance(returns.take_back(shop.shop, "back", "ann"), Refused)
    by_the_staff = [ONE_TICKET | {"after_shipment": True}]
    assert isinstance(changes.begin(shop.shop, "staff", "ann", returns=by_the_staff), Done)
    shop.settle()
    assert (shop.net_cents("ann"), sold(shop)) == (2000, {"set": 1, "mug": 1})


@pytest.mark.parametrize(("item", "kept_cents"), [("show", 5000), ("cap", 5500)])
def test_called_off_item_is_refunded_and_a_called_off_part_is_noted(shop, item, kept_cents):
    offer(shop, "show", 500, ships=False)
    offer(shop, "ticket", 5000, ships=False, includes=[{"item": "cap"}])
    shop.buy("ann", ticket=1, show=1)
    shop.client.cancel_item(item)
    assert len(list(shop.client.return_sales(item))) == 1
    purchases.request_review(shop.shop, "ann")
    shop.settle()
    assert shop.net_cents("ann") == kept_cents
    assert shop.notes() == ([("check", "ann")] if item == "cap" else [])


@pytest.mark.parametrize("voucher_cents", [500, 2000])
def test_discount_comes_back_with_the_last_goods_and_costs_no_surcharge(shop, voucher_cents):
    offer_voucher(shop, voucher_cents)
    shop.buy("ann", mug=1, voucher=1)
    assert isinstance(returns.take_back(shop.shop, "back", "ann"), Done)
    shop.settle()
    assert (shop.net_cents("ann"), shop.payment("back"), sold(shop)) == (0, None, {})


def test_rest_of_a_discount_pays_for_only_one_of_two_changes(shop):
    offer_voucher(shop, 2000)
    shop.buy("ann", mug=1, voucher=1)
    assert isinstance(changes.begin(shop.shop, "mug", "ann", added=[ONE_MUG]), Pending)
    assert isinstance(changes.begin(shop.shop, "cap", "ann", added=[ONE_CAP]), Done)
    shop.pay("mug")
    shop.settle()
    assert (shop.payments(), shop.notes()) == ({"mug": "cancelled"}, [])
    assert shop.packed() == [("mug", 1), ("cap", 1)]


def test_buyer_cannot_take_back_a_parcel(shop):
    shop.buy("ann", mug=1)
    assert shop.packed() == [("mug", 1)]
    assert "only the staff" in returns.take_back(shop.shop, "back", "ann").detail
    shop.settle()
    assert shop.net_cents("ann") == 1200


def test_whole_order_is_refunded_once_through_a_crash(killed_at_each_step):
    def prepare(shop):
        buy_a_ticket(shop, "pin", None)
        assert shop.packed() == [("pin", 1)]
        changes.begin(shop.shop, "more", "ann", added=[ONE_MUG])
        shop.pay("more")

    for each in killed_at_each_step(prepare, returns.take_back, "back", "ann", True):
        if not each.has_stored("back"):
            returns.take_back(each.shop, "back", "ann", True)
            each.settle()
        assert (each.net_cents("ann", "more"), sold(each)) == (0, {})


@pytest.mark.parametrize("region", [{}, {"region": "mars"}])
def test_added_line_without_its_region_takes_no_surcharge(shop, region):
    """Holdfast gives a missing region no verdict, so the change would keep the money for ever."""
    offer(shop, "vase", 900, regions={"eu": {"quota": 5}, "us": {"quota": 4}})
    shop.buy("ann", mug=1)
    with pytest.raises(ValueError, match="region"):
        changes.begin(shop.shop, "more", "ann", added=[{"item": "vase"} | region])
    assert not shop.has_stored("more") and shop.payments() == {"ann": "paid"}


def test_added_bundle_without_the_region_of_its_part_takes_no_surcharge(shop):
    floors = {name: {"quota": 4, "floor": 4} for name in ("eu", "us")}
    offer(shop, "lens", None, total=8, regions=floors)
    offer(shop, "kit", 3000, includes=[{"item": "lens"}])
    shop.buy("ann", mug=1)
    with pytest.raises(ValueError, match="'lens' needs a `region`"):
        changes.begin(shop.shop, "more", "ann", added=[{"item": "kit"}])
    assert not shop.has_stored("more") and shop.packed() == [("mug", 1)]


@pytest.mark.parametrize("added", ["cap", "set"])
@pytest.mark.parametrize("while_she_pays", [False, True])
def test_paused_item_or_part_keeps_no_surcharge_and_no_parcel(shop, added, while_she_pays):
    """The paid change had no verdict, and its order was not packed until the pause ended."""
    offer(shop, "set", 2000, includes=[{"item": "cap"}])
    shop.buy("ann", mug=1)
    if while_she_pays:
        changes.begin(shop.shop, "more", "ann", added=[{"item": added}])
        shop.provider.pay("more")
    shop.client.pause_item("cap")
    assert "paused" in changes.begin(shop.shop, "more", "ann", added=[{"item": added}]).detail
    shop.settle()
    assert (shop.net_cents("ann", "more"), shop.packed()) == (1200, [("mug", 1)])


@pytest.mark.parametrize("other", ["eu", "default"])
def test_single_hold_becomes_an_order_of_its_region(shop, other):
    """The exchange named no region, so the shop kept the money and never packed the vase."""
    offer(shop, "vase", 900, regions={other: {"quota": 5}, "us": {"quota": 4}})
    selling.begin(shop.shop, "ann", {"item": "vase", "buyer": "ann", "region": "us"})
    shop.pay("ann")
    [line] = purchases.read_order(shop.shop, "ann").lines
    assert (line.region, shop.packed()) == ("us", [("vase", 1)])


@pytest.mark.parametrize(
    ("call", "subject"), [("pay_out", "ann"), ("changed_payments", "the provider")]
)
def test_failing_review_has_a_note_until_it_succeeds(shop, call, subject):
    shop.buy("ann", mug=1)
    returns.take_back(shop.shop, "back", "ann")
    with patch.object(shop.provider, call, side_effect=OSError("no answer")):
        shop.settle()
        shop.settle()
    assert shop.notes() == [("settle", subject)] and "no answer" in shop.note_texts()[0]
    shop.settle()
    assert (shop.net_cents("ann"), shop.notes()) == (0, [])
