"""Serves customers with examples/webshop until it is killed.

Usage: webshop_process.py URLS FOLDER FIRST_CUSTOMER CUSTOMERS

It prints `step` before each step, and then waits for a line, so that its parent can send SIGKILL
just there. It prints `served` after each customer.
"""

import sys
from collections.abc import Callable
from pathlib import Path

from holdfast import Client, Purchase
from shop_steps import watch_steps
from webshop import changes, jobs, purchases, returns, selling
from webshop.provider import StandInProvider
from webshop.shop import Shop


def serve(shop: Shop, provider: StandInProvider, number: int) -> None:
    """Repeats a customer's visit from its start. No callback ever arrives."""

    def settle_until(is_reached: Callable[[], bool]) -> None:
        while not is_reached():
            jobs.settle(shop)

    def has_payment(key: str) -> bool:
        return provider.db.row("SELECT 1 FROM payments WHERE key = ?", key) is not None

    key, surcharge = f"buy-{number}", f"add-{number}"
    terms: Purchase = {"buyer": key, "lines": [{"item": "mug", "quantity": 2}]}
    if number % 2:
        terms = {"buyer": key, "item": "mug", "quantity": 2, "wait_ms": 600_000}
    selling.begin(shop, key, terms)
    settle_until(lambda: has_payment(key))
    provider.pay(key)
    settle_until(lambda: purchases.load(shop, key).state == "sold")
    changes.begin(shop, surcharge, key, added=[{"item": "cap"}])
    provider.pay(surcharge)
    changes.begin(shop, f"less-{number}", key, returns=[{"item": "mug", "quantity": 1}])
    settle_until(lambda: provider.paid_out_cents(key) > 0 and not changes.open_keys(shop))
    if number % 3 == 0:
        returns.take_back(shop, f"back-{number}", key)
        settle_until(lambda: not changes.open_keys(shop))
    jobs.pack(shop)


def main(urls: str, folder: str, first: str, customers: str) -> None:
    def before_step() -> None:
        print("step", flush=True)
        input()

    provider = StandInProvider(Path(folder, "provider.db"))
    shop = Shop(Client(urls, timeout=60), provider, Path(folder, "shop.db"))
    watch_steps(shop, provider, before_step)
    for number in range(int(first), int(customers)):
        serve(shop, provider, number)
        print("served", flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
