"""Pays back the money that the provider has and the shop has not earned.

A review never asks which return or payment has happened, so a repeat finds nothing more to refund.
"""

from contextlib import suppress

from . import accounts, purchases
from .shop import NeedsStaff, Postponed, Shop


def review(shop: Shop, key: str) -> None:
    """Refunds whatever a purchase with a verdict is owed. It is safe to repeat."""
    purchase = purchases.load(shop, key)
    ended = [key] if purchase.state == "ended" else purchases.change_keys(shop, key, "ended")
    for payment in ended:
        # Money can arrive after its purchase or change has ended.
        if shop.provider.received_cents(payment) > 0:
            shop.provider.refund(payment)
    if purchase.state == "sold":
        # `accounts.read` has then left a note for the staff.
        with suppress(NeedsStaff):
            _pay_surplus(shop, key)
    purchases.finish_review(shop, purchase)


def _pay_surplus(shop: Shop, key: str) -> None:
    """Refunds an order's balance minus its worth."""
    account = accounts.read(shop, key)
    paid_out, due = account.paid_out_cents, account.surplus_cents
    if due > 0:
        # The key names the sum of the earlier payouts. If one of them is still on its way after
        # a crash, it has this key too, and the provider makes only one of the two.
        shop.provider.pay_out(f"{key}/refund-after-{paid_out}", key, due)
        if shop.provider.paid_out_cents(key) < paid_out + due:
            raise Postponed("the provider does not show the whole refund yet")


def watch_payments(shop: Shop) -> None:
    """Requests a review for each payment that has changed, because its callback may be lost."""
    [cursor] = shop.db.column("SELECT cursor FROM payment_feed")
    keys, cursor = shop.provider.changed_payments(cursor)
    with shop.db.transaction():
        for key in keys:
            of_change = shop.db.column("SELECT purchase FROM changes WHERE key = ?", key)
            purchases.request_review(shop, of_change[0] if of_change else key)
        shop.db.run("UPDATE payment_feed SET cursor = ?", cursor)


def keys_to_review(shop: Shop) -> list[str]:
    query = "SELECT key FROM purchases WHERE reviews_done < reviews_requested AND state != 'open'"
    return shop.db.column(query)
