"""Runs examples/webshop as a process that can die between any two steps.

A killed shop keeps only what SQLite has committed: it starts again with new connections.
"""

import logging
import random
from collections import Counter
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from holdfast import Client
from shop_steps import watch_steps
from webshop import changes, jobs, refunds
from webshop.provider import StandInProvider
from webshop.shop import Shop

# The share of calls that get a kill, and of callbacks that are lost.
KILL_SHARE = 0.3
LOSS_SHARE = 0.3
# A kill comes at one of a call's first steps. Few calls have more than this.
KILL_STEP_MAX = 9


class Killed(BaseException):
    """No handler of the shop catches this."""


def failures_in(caplog: pytest.LogCaptureFixture) -> list[str]:
    """Returns the exceptions that the jobs have logged instead of raising them."""
    records = caplog.get_records("call")
    return [it.getMessage() for it in records if it.levelno >= logging.ERROR]


class Rig:
    """A shop with its provider. With a `seed`, it is killed and loses callbacks at random."""

    def __init__(
        self,
        connect: Callable[[], Client],
        folder: Path,
        seed: int | None = None,
        done: Counter[str] | None = None,
    ) -> None:
        folder.mkdir()
        self.connect, self.folder = connect, folder
        self.dice = None if seed is None else random.Random(f"faults {seed}")
        self.done = Counter() if done is None else done
        self.steps_left: int | None = None
        self.start()

    def start(self) -> None:
        self.provider = StandInProvider(self.folder / "provider.db")
        self.shop = Shop(self.connect(), self.provider, self.folder / "shop.db")
        watch_steps(self.shop, self.provider, self._count_step)

    def close(self) -> None:
        self.shop.client.close()
        self.shop.db.close()
        self.provider.db.close()

    def _count_step(self) -> None:
        if self.steps_left is not None:
            self.steps_left -= 1
            if self.steps_left == 0:
                raise Killed

    def _happens(self, share: float) -> bool:
        return self.dice is not None and self.dice.random() < share

    def kill_at(self, step: int | None, call: Callable[..., Any], *args: Any, **named: Any) -> bool:
        """Calls a function of the shop, and kills it before that step. Returns if it survived."""
        self.steps_left = step
        try:
            self.result = call(self.shop, *args, **named)
            # The answer to the caller is the last step.
            self._count_step()
            return True
        except Killed:
            self.done["killed"] += 1
            self.close()
            self.start()
            return False
        finally:
            self.steps_left = None

    def attempt(self, call: Callable[..., Any], *args: Any, **named: Any) -> bool:
        """Like `kill_at`, with a random step or none."""
        step = None
        if self.dice and self._happens(KILL_SHARE):
            step = self.dice.randint(1, KILL_STEP_MAX)
        return self.kill_at(step, call, *args, **named)

    def finish(self, call: Callable[..., Any], *args: Any, **named: Any) -> Any:
        """Repeats a call until it survives, and returns its result."""
        while not self.attempt(call, *args, **named):
            pass
        return self.result

    def settle(self) -> None:
        self.finish(jobs.settle)

    def submit(self, call: Callable[..., Any], key: str, *args: Any, **named: Any) -> None:
        """Sends a request. Once the shop has stored it, only the job may finish it."""
        while not self.attempt(call, key, *args, **named):
            if self.has_stored(key):
                self.settle()
                return

    def pay(self, key: str) -> None:
        """Pays. The provider never repeats a callback that is lost or killed."""
        self.provider.pay(key)
        if self._happens(LOSS_SHARE):
            self.done["lost callback"] += 1
            self.settle()
        elif not self.attempt(jobs.on_payment, key):
            self.settle()

    def has_stored(self, key: str) -> bool:
        return self.shop.db.row("SELECT 1 FROM keys WHERE key = ?", key) is not None

    def has_work(self) -> bool:
        """Returns whether a change or a refund is unfinished."""
        return bool(changes.open_keys(self.shop) or refunds.keys_to_review(self.shop))

    def state(self, table: str, key: str) -> str:
        [state] = self.shop.db.column(f"SELECT state FROM {table} WHERE key = ?", key)
        return str(state)

    def payment(self, key: str) -> str | None:
        """Returns the state of a key's payment, if it has one."""
        return self.payments().get(key)

    def payments(self) -> dict[str, str]:
        rows = self.provider.db.rows("SELECT key, state FROM payments ORDER BY rowid")
        return {row["key"]: row["state"] for row in rows}

    def net_cents(self, purchase: str, *surcharges: str) -> int:
        """Returns the money that the provider has kept for a purchase and its changes."""
        received = sum(map(self.provider.received_cents, [purchase, *surcharges]))
        return received - self.provider.paid_out_cents(purchase)

    def notes(self) -> list[tuple[str, str]]:
        return [(row["kind"], row["subject"]) for row in self.shop.db.rows("SELECT * FROM notes")]
