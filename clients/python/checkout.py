"""A checkout: place an order, pay, confirm. Usage: checkout.py URLS ITEM BUYER KEY"""

import sys

from holdfast import Client, Hold, NotSold, Sold


def charge(key: str, order: Hold) -> bool:
    """Charge the buyer here, with `key` as the payment's idempotency key."""
    return True


def refund(key: str) -> None:
    """Cancel or refund the payment with this key here, if there is one."""


def checkout(client: Client, item: str, buyer: str, key: str) -> str:
    """Runs one order. If it is pending or was interrupted, repeat it with the same key."""
    result = client.checkout(
        {"buyer": buyer, "lines": [{"item": item}]},
        key=key,
        charge=charge,
        refund=refund,
        pay_within_ms=30 * 60_000,
    )
    if isinstance(result, NotSold):
        return f"not sold: {result.reason}"
    return "sold" if isinstance(result, Sold) else "pending"


if __name__ == "__main__":
    print(checkout(Client(sys.argv[1]), sys.argv[2], sys.argv[3], sys.argv[4]))
