"""The checkout saga: each state of an order names the one call that is due next.

Every call is idempotent by the order's id, and every change of state is a compare-and-set.
So any step may run twice, also concurrently, and the process may die between any two lines.
"""

import sqlite3
import threading
import time
from collections.abc import Callable
from dataclasses import astuple, dataclass
from pathlib import Path

from holdfast import Client, Done, Held, Refused, Unknown
from json_http import Unanswered, post

ITEM = "ticket"
PRICE_CENTS = 2_500
# A real shop allows minutes for each of these three.
CART_TTL_MS = 2_000
PAYMENT_TTL_MS = 3_000
PAYMENT_SECONDS_MAX = 6.0

# The client gives neither for a paid order, even after an exchange or a return of a cart's item.
HOLD_ENDED = ("hold-expired", "hold-released")
TRANSIENT = ("unavailable", "too-many-requests")


@dataclass(frozen=True)
class Order:
    id: str
    quantity: int
    hold: str
    state: str
    reason: str
    give_up_at: float


class OrderStore:
    """The shop's database. Each statement is one durable transaction."""

    def __init__(self, path: Path) -> None:
        self._lock = threading.Lock()
        self._db = sqlite3.connect(path, timeout=60, isolation_level=None, check_same_thread=False)
        self._db.executescript("""
            PRAGMA journal_mode = WAL;
            PRAGMA synchronous = FULL;
            CREATE TABLE IF NOT EXISTS orders
                (id TEXT PRIMARY KEY, quantity, hold, state, reason, give_up_at);
        """)

    def add(self, order: Order) -> None:
        self._run("INSERT OR IGNORE INTO orders VALUES (?, ?, ?, ?, ?, ?)", *astuple(order))

    def move(self, order: Order, state: str, reason: str = "") -> None:
        """Changes the state, unless it has changed since `order` was read."""
        update = "UPDATE orders SET state = ?, reason = ? WHERE id = ? AND state = ?"
        self._run(update, state, reason or order.reason, order.id, order.state)

    def find(self, order_id: str) -> Order | None:
        return next(iter(self._run("SELECT * FROM orders WHERE id = ?", order_id)), None)

    def all(self) -> list[Order]:
        return self._run("SELECT * FROM orders")

    def unfinished(self) -> list[Order]:
        return self._run("SELECT * FROM orders WHERE state NOT IN ('paid', 'cancelled', 'refused')")

    def _run(self, statement: str, *values: object) -> list[Order]:
        with self._lock:
            return [Order(*row) for row in self._db.execute(statement, values)]


class Saga:
    """A step without a definite answer leaves its order unchanged, and is run again."""

    def __init__(self, orders: OrderStore, stock: Client, payments_url: str) -> None:
        self._orders, self._stock, self._payments_url = orders, stock, payments_url
        self._steps: dict[str, Callable[[Order], None]] = {
            "extending": self._extend,
            "authorising": self._authorise,
            "awaiting": self._check_timeout,
            "confirming": self._confirm,
            "capturing": self._capture,
            "returning": self._return_units,
            "voiding": self._void,
            "releasing": self._release,
        }

    def begin(self, order_id: str, quantity: int) -> None:
        """Reserves the units and stores the order. Raises `Unanswered`.

        After a crash between the two, the customer's retry finds the hold, or else it expires.
        """
        if self._orders.find(order_id):
            return
        placed = self._stock.place(
            ITEM, quantity, key=order_id, reference=order_id, ttl_ms=CART_TTL_MS, again=True
        )
        match placed:
            case Held(hold):
                give_up_at = time.time() + PAYMENT_SECONDS_MAX
                self._orders.add(Order(order_id, quantity, hold.id, "extending", "", give_up_at))
            case Refused(reason):
                self._orders.add(Order(order_id, quantity, "", "refused", reason, 0))
            case Unknown(detail=detail):
                raise Unanswered(detail)

    def advance(self, order_id: str) -> None:
        """Runs an order's steps until it ends or has to wait. Raises `Unanswered`."""
        last = None
        while (order := self._orders.find(order_id)) and order != last:
            if step := self._steps.get(order.state):
                step(order)
            last = order

    def on_payment(self, order_id: str, status: str) -> None:
        """Records the result of an authorisation. A repeated or late result changes nothing."""
        while (order := self._orders.find(order_id)) and order.state in ("authorising", "awaiting"):
            if status == "authorised":
                self._orders.move(order, "confirming")
            else:
                self._orders.move(order, "releasing", "payment-declined")

    def _extend(self, order: Order) -> None:
        match self._stock.extend(order.hold, key="extend", ttl_ms=PAYMENT_TTL_MS):
            case Done():
                self._orders.move(order, "authorising")
            case Refused(reason) if reason not in TRANSIENT:
                self._orders.move(order, "releasing", reason)

    def _authorise(self, order: Order) -> None:
        if time.time() > order.give_up_at or (status := self._pay("authorise", order)) == "pending":
            self._orders.move(order, "awaiting")
        else:
            self.on_payment(order.id, status)

    def _check_timeout(self, order: Order) -> None:
        if time.time() > order.give_up_at:
            self._orders.move(order, "voiding", "payment-timeout")

    def _confirm(self, order: Order) -> None:
        # This step has no timeout: an unanswered confirm may have sold the units.
        match self._stock.confirm(order.hold, key="confirm", again=True):
            case Done():
                self._orders.move(order, "capturing")
            case Refused(reason) if reason in HOLD_ENDED:
                self._orders.move(order, "voiding", reason)

    def _capture(self, order: Order) -> None:
        if self._pay("capture", order) == "captured":
            self._orders.move(order, "paid")
        else:
            self._orders.move(order, "returning", "capture-declined")

    def _return_units(self, order: Order) -> None:
        if isinstance(self._stock.return_units(order.hold, key="return"), Done):
            self._orders.move(order, "cancelled")

    def _void(self, order: Order) -> None:
        self._pay("void", order)
        self._orders.move(order, "releasing")

    def _release(self, order: Order) -> None:
        if isinstance(self._stock.release(order.hold, key="release"), Done):
            self._orders.move(order, "cancelled")

    def _pay(self, verb: str, order: Order) -> str:
        body = {"order": order.id, "cents": order.quantity * PRICE_CENTS}
        return str(post(f"{self._payments_url}/{verb}", body)["status"])
