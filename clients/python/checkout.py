"""A checkout: hold, pay, confirm. Usage: checkout.py URLS ITEM BUYER ORDER"""

import sys

from holdfast import Client, Done, Refused, Unknown


def checkout(client: Client, item: str, buyer: str, order: str, again: bool = False) -> str:
    """Runs one order. If it is pending or was interrupted, repeat it with `again=True`."""
    placed = client.place(item, key=order, buyer=buyer, again=again)
    if isinstance(placed, Unknown):
        return "pending"
    if isinstance(placed, Refused):
        return "sold" if placed.reason == "hold-confirmed" else f"not sold: {placed.reason}"
    # A `returned` hold here is paid: it was exchanged, or only a cart's own item came back.
    if placed.hold.state in ("sold", "returned"):
        return "sold"

    # Charge the buyer here, with `order` as the payment's idempotency key.
    # If the charge is declined: client.release(placed.hold.id, key=f"{order}-release")

    confirmed = client.confirm(placed.hold.id, key=f"{order}-confirm", again=again)
    if isinstance(confirmed, Done):
        return "sold"
    if isinstance(confirmed, Refused) and confirmed.reason in ("hold-expired", "hold-released"):
        return f"not sold: {confirmed.reason}"
    return "pending"


if __name__ == "__main__":
    print(checkout(Client(sys.argv[1]), sys.argv[2], sys.argv[3], sys.argv[4]))
