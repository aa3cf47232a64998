"""Fills, edits and sells one basket. Usage: run_basket.py URLS"""

import sys
import uuid

from basket import Basket, Till
from holdfast import Client


def charge(basket: Basket) -> bool:
    print(f"charged for {basket.quantities}")
    return True


def main(urls: str) -> None:
    client, run = Client(urls), uuid.uuid4().hex[:4]
    mug, cap = f"mug-{run}", f"cap-{run}"
    for item in mug, cap:
        client.request("PUT", f"/v1/items/{item}", {"total": 3}, key=item)
    till = Till(client, save=lambda _: None, charge=charge, refund=lambda _: print("refunded"))
    basket = Basket(f"basket-{run}", buyer="ann")
    for item, quantity in (mug, 2), (cap, 3), (mug, 3), (cap, 4), (cap, 1):
        print(f"{quantity} of {item}: {till.set_quantity(basket, item, quantity) or 'held'}")
    till.checkout(basket, agreed={mug: 3, cap: 1})
    print(basket.state)


if __name__ == "__main__":
    main(sys.argv[1])
