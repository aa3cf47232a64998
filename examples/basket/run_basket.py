"""Fills, edits and sells one basket. Usage: run_basket.py URLS"""

import sys
import uuid

from basket import Basket, Till
from holdfast import Client, Hold


def charge(key: str, order: Hold) -> bool:
    print(f"charged for {sum(line.quantity for line in order.lines or [])} units")
    return True


def main(urls: str) -> None:
    client, run = Client(urls), uuid.uuid4().hex[:4]
    mug, cap = f"mug-{run}", f"cap-{run}"
    for item in mug, cap:
        client.request("PUT", f"/v1/items/{item}", {"total": 3}, key=item)
    till = Till(client, save=lambda _: None, charge=charge, refund=lambda _: print("refunded"))
    basket = Basket(f"basket-{run}", buyer="ann")
    for mugs, caps in (2, 3), (3, 4), (3, 1):
        print(f"mugs {mugs}, caps {caps}: {till.edit(basket, {mug: mugs, cap: caps})}")
    print(till.checkout(basket, agreed={mug: 3, cap: 1}))


if __name__ == "__main__":
    main(sys.argv[1])
