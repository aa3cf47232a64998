"""A payment service that declines, is slow, answers twice and answers late.

It keeps two promises: each call is idempotent by order, and a void is final even if it overtakes
its authorisation.
"""

import itertools
import threading
import time
from dataclasses import dataclass
from enum import Enum

from json_http import TIMEOUT_SECONDS, post_until_answered
from saga import PAYMENT_SECONDS_MAX, PAYMENT_TTL_MS


class Behaviour(Enum):
    APPROVE = "approves"
    DECLINE = "declines"
    SLOW = "is slow"
    TWICE = "answers twice"
    LATE = "answers after the hold expired"
    VERY_LATE = "answers after the shop gave up"
    DECLINE_CAPTURE = "declines the capture"


# The behaviours that answer by callback, with the delay of each callback in seconds.
CALLBACKS = {
    Behaviour.TWICE: [0.0, 1.0],
    Behaviour.LATE: [PAYMENT_TTL_MS / 1000 + 1],
    Behaviour.VERY_LATE: [PAYMENT_SECONDS_MAX + 1],
}


@dataclass
class Payment:
    behaviour: Behaviour
    cents: int
    status: str = "new"


class PaymentService:
    def __init__(self, callback_url: str) -> None:
        self.payments: dict[str, Payment] = {}
        self._callback_url = callback_url
        self._callbacks: list[threading.Timer] = []
        self._behaviours = itertools.cycle([*Behaviour, *[Behaviour.APPROVE] * 3])
        self._lock = threading.Lock()

    def authorise(self, order: str, cents: int) -> str:
        payment = self._payment(order, cents)
        result = "declined" if payment.behaviour is Behaviour.DECLINE else "authorised"
        delays = CALLBACKS.get(payment.behaviour, [])
        if self._change(payment, ["new"], result):
            for delay in delays:
                body = {"order_id": order, "status": result}
                callback = threading.Timer(delay, post_until_answered, [self._callback_url, body])
                callback.daemon = True
                callback.start()
                self._callbacks.append(callback)
        return "pending" if delays else payment.status

    def capture(self, order: str, cents: int) -> str:
        payment = self._payment(order, cents)
        result = "declined" if payment.behaviour is Behaviour.DECLINE_CAPTURE else "captured"
        self._change(payment, ["authorised"], result)
        return payment.status

    def void(self, order: str, cents: int) -> str:
        payment = self._payment(order, cents)
        self._change(payment, ["new", "authorised"], "voided")
        return payment.status

    def is_idle(self) -> bool:
        return not any(callback.is_alive() for callback in self._callbacks)

    def _payment(self, order: str, cents: int) -> Payment:
        with self._lock:
            if order not in self.payments:
                self.payments[order] = Payment(next(self._behaviours), cents)
            return self.payments[order]

    def _change(self, payment: Payment, before: list[str], after: str) -> bool:
        with self._lock:
            if payment.status not in before:
                return False
            payment.status = after
        if payment.behaviour is Behaviour.SLOW:
            time.sleep(TIMEOUT_SECONDS * 1.5)
        return True
