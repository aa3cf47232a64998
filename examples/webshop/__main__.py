"""Runs one day of the shop on a temporary node, with a provider that loses callbacks."""

import argparse
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory

from holdfast import Client, ItemDefinition

from . import changes, jobs, packing, prices, returns, selling
from .provider import StandInProvider
from .shop import Shop

HOUR_MS = 3_600_000


def stock_the_shelves(shop: Shop) -> None:
    shop.client.put_item("boots", {"total": 5})
    shop.client.put_item("socks", {"total": 20})
    lamp: ItemDefinition = {"total": 1, "limit_per_buyer": 1, "buyer_required": True, "waiting": {}}
    shop.client.put_item("lamp", lamp)
    prices.set_price(shop, "boots", 9000)
    prices.set_price(shop, "socks", 700)
    prices.set_price(shop, "lamp", 4500)


def sell_boots(shop: Shop, provider: StandInProvider) -> None:
    lines = [{"item": "boots", "quantity": 1}]
    selling.begin(shop, "ann-1", {"buyer": "ann", "reference": "1001", "lines": lines})
    provider.pay("ann-1")
    jobs.on_payment(shop, "ann-1")
    print(f"Ann pays {provider.received_cents('ann-1')} cents for boots.")


def add_socks(shop: Shop, provider: StandInProvider) -> None:
    changes.begin(shop, "ann-2", "ann-1", added=[{"item": "socks", "quantity": 2}])
    provider.pay("ann-2")
    print(f"She pays {provider.received_cents('ann-2')} cents for socks. The callback is lost.")
    jobs.settle(shop)


def sell_from_the_waiting_list(shop: Shop, provider: StandInProvider) -> None:
    selling.begin(shop, "bob-1", {"buyer": "bob", "reference": "1002", "lines": [{"item": "lamp"}]})
    selling.begin(
        shop, "cy-1", {"buyer": "cy", "reference": "1003", "item": "lamp", "wait_ms": HOUR_MS}
    )
    provider.decline("bob-1")
    jobs.settle(shop)
    print("Cy waits for the lamp that Bob has ordered. Bob's payment is declined.")
    provider.pay("cy-1")
    jobs.on_payment(shop, "cy-1")
    print(f"Cy gets the offer, and pays {provider.received_cents('cy-1')} cents.")


def pack_the_parcels(shop: Shop) -> None:
    jobs.pack(shop)
    for parcel in packing.parcels(shop):
        contents = ", ".join(f"{line.units} {line.item}" for line in parcel.contents)
        print(f"Parcel for order {parcel.reference}: {contents}")


def take_a_parcel_back(shop: Shop, provider: StandInProvider) -> None:
    returns.take_back(shop, "ann-3", "ann-1", after_shipment=True)
    jobs.settle(shop)
    print(f"Ann sends her parcel back, and gets {provider.paid_out_cents('ann-1')} cents.")


@contextmanager
def temporary_node(binary: str) -> Iterator[str]:
    """Runs an empty node, and yields its URL."""
    command = [binary, "serve", "--dev"]
    try:
        node = subprocess.Popen(
            command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True
        )
    except OSError as error:
        sys.exit(f"error: {error}; pass --holdfast")
    with node:
        try:
            url = node.stdout.readline().strip() if node.stdout else ""
            if not url:
                sys.exit(f"error: the node did not start; run `{' '.join(command)}` to see why")
            yield url
        finally:
            node.terminate()


def main() -> None:
    parser = argparse.ArgumentParser(prog="python3 -m webshop", description=__doc__)
    parser.add_argument("--holdfast", default="holdfast", help="the binary (from PATH)")
    options = parser.parse_args()
    with temporary_node(options.holdfast) as url, TemporaryDirectory() as folder:
        provider = StandInProvider(Path(folder, "provider.db"))
        shop = Shop(Client(url), provider, Path(folder, "shop.db"))
        stock_the_shelves(shop)
        sell_boots(shop, provider)
        add_socks(shop, provider)
        sell_from_the_waiting_list(shop, provider)
        pack_the_parcels(shop)
        take_a_parcel_back(shop, provider)


if __name__ == "__main__":
    main()
