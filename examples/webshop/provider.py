"""The calls that the shop needs from a payment provider, and a stand-in that moves no money."""

from pathlib import Path
from typing import Protocol

from .database import Database


class Provider(Protocol):
    """Implement this for your provider. A call raises if its outcome is unknown."""

    def charge(self, key: str, cents: int) -> bool | None:
        """Begins the key's payment, unless it has one.

        Returns `True` if it is paid, `False` if it is declined or refunded, and otherwise `None`.
        """

    def received_cents(self, key: str) -> int:
        """Returns the amount of the key's payment if it is paid and not refunded, or else 0."""

    def refund(self, key: str) -> None:
        """Pays back all money that the key has now, and cancels a payment that is still open."""

    def pay_out(self, key: str, purchase: str, cents: int) -> None:
        """Pays an amount to the buyer of a purchase, at most once for each key."""


SCHEMA = """
    CREATE TABLE IF NOT EXISTS payments (
        key TEXT PRIMARY KEY,
        cents INTEGER NOT NULL CHECK (cents > 0),
        state TEXT NOT NULL CHECK (state IN ('open', 'paid', 'declined', 'cancelled'))
    );
    CREATE TABLE IF NOT EXISTS payouts (
        key TEXT PRIMARY KEY,
        purchase TEXT NOT NULL,
        cents INTEGER NOT NULL CHECK (cents > 0)
    )
"""


class StandInProvider:
    """Has a database of its own, because a real provider shares no transaction with the shop."""

    def __init__(self, path: Path) -> None:
        self.db = Database(path, SCHEMA)

    def charge(self, key: str, cents: int) -> bool | None:
        self.db.run("INSERT INTO payments VALUES (?, ?, 'open') ON CONFLICT DO NOTHING", key, cents)
        [state] = self.db.column("SELECT state FROM payments WHERE key = ?", key)
        if state == "open":
            return None
        return bool(state == "paid")

    def received_cents(self, key: str) -> int:
        paid = self.db.column("SELECT cents FROM payments WHERE key = ? AND state = 'paid'", key)
        return sum(paid)

    def refund(self, key: str) -> None:
        self.db.run("UPDATE payments SET state = 'cancelled' WHERE key = ?", key)

    def pay_out(self, key: str, purchase: str, cents: int) -> None:
        insert = "INSERT INTO payouts VALUES (?, ?, ?) ON CONFLICT DO NOTHING"
        self.db.run(insert, key, purchase, cents)

    def pay(self, key: str) -> None:
        """Acts as the buyer who pays. Like a bank transfer, this works after a cancellation too."""
        self.db.run("UPDATE payments SET state = 'paid' WHERE key = ?", key)

    def decline(self, key: str) -> None:
        """Acts as the bank that declines an open payment."""
        self.db.run("UPDATE payments SET state = 'declined' WHERE key = ? AND state = 'open'", key)

    def paid_out_cents(self, purchase: str) -> int:
        return sum(self.db.column("SELECT cents FROM payouts WHERE purchase = ?", purchase))
