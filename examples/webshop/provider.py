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
        """Returns the key's paid amount now: less refunds and chargebacks, but not `pay_out`s."""

    def refund(self, key: str) -> None:
        """Pays back all money that the key has now, and cancels a payment that is still open."""

    def pay_out(self, key: str, purchase: str, cents: int) -> None:
        """Pays an amount to the buyer of a purchase, at most once for each key."""

    def paid_out_cents(self, purchase: str) -> int:
        """Returns the sum of a purchase's `pay_out`s, including those still on their way."""

    def changed_payments(self, cursor: str | None) -> tuple[list[str], str | None]:
        """Returns the keys whose `received_cents` has changed since a cursor, and the next cursor.

        The first cursor is `None`. A key may come twice, but none may be skipped.
        """


SCHEMA = """
    CREATE TABLE IF NOT EXISTS payments (
        key TEXT PRIMARY KEY,
        cents INTEGER NOT NULL CHECK (cents > 0),
        state TEXT NOT NULL CHECK (state IN ('open', 'paid', 'declined', 'cancelled')),
        charged_back INTEGER NOT NULL DEFAULT 0
    );
    CREATE TABLE IF NOT EXISTS events (number INTEGER PRIMARY KEY, key TEXT NOT NULL);
    CREATE TRIGGER IF NOT EXISTS payment_changed AFTER UPDATE ON payments
        WHEN 'paid' IN (old.state, new.state)
        BEGIN INSERT INTO events (key) VALUES (new.key); END;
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
        insert = "INSERT INTO payments VALUES (?, ?, 'open', 0) ON CONFLICT DO NOTHING"
        self.db.run(insert, key, cents)
        [state] = self.db.column("SELECT state FROM payments WHERE key = ?", key)
        if state == "open":
            return None
        return self.received_cents(key) > 0

    def received_cents(self, key: str) -> int:
        query = "SELECT cents - charged_back FROM payments WHERE key = ? AND state = 'paid'"
        return sum(self.db.column(query, key))

    def refund(self, key: str) -> None:
        self.db.run("UPDATE payments SET state = 'cancelled' WHERE key = ?", key)

    def pay_out(self, key: str, purchase: str, cents: int) -> None:
        insert = "INSERT INTO payouts VALUES (?, ?, ?) ON CONFLICT DO NOTHING"
        self.db.run(insert, key, purchase, cents)

    def paid_out_cents(self, purchase: str) -> int:
        return sum(self.db.column("SELECT cents FROM payouts WHERE purchase = ?", purchase))

    def changed_payments(self, cursor: str | None) -> tuple[list[str], str | None]:
        query = "SELECT * FROM events WHERE number > ? ORDER BY number"
        events = self.db.rows(query, int(cursor or 0))
        return [event["key"] for event in events], str(events[-1]["number"]) if events else cursor

    def pay(self, key: str) -> None:
        """Acts as the buyer who pays. Like a bank transfer, this works after a cancellation too."""
        self.db.run("UPDATE payments SET state = 'paid' WHERE key = ?", key)

    def decline(self, key: str) -> None:
        """Acts as the bank that declines an open payment."""
        self.db.run("UPDATE payments SET state = 'declined' WHERE key = ? AND state = 'open'", key)

    def set_chargeback(self, key: str, cents: int) -> None:
        """Acts as the bank that takes back a part of a payment. 0 ends the dispute."""
        self.db.run("UPDATE payments SET charged_back = min(?, cents) WHERE key = ?", cents, key)
