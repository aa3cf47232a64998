"""A client for Holdfast in one file. Needs Python 3.10 and only its standard library.

Every retry repeats the same idempotency key. A timeout is never reported as a refusal:
after an unanswered attempt, `Client.place` voids the key before it says no.
"""

from __future__ import annotations

import http.client
import json
import random
import re
import ssl
import threading
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, fields
from typing import Any, Literal
from urllib.parse import SplitResult, quote, urlencode, urlsplit

__all__ = [
    "Client",
    "Done",
    "Held",
    "Hold",
    "HoldfastError",
    "Json",
    "Refused",
    "Unknown",
    "Waiting",
]

Json = dict[str, Any]

_BATCH_MAX = 500
_BATCHES_IN_FLIGHT = 2
_ANSWER_BYTES_MAX = 16 << 20
_IDLE_SECONDS = 30.0
# The node answers by the deadline; the answer then needs time to arrive.
_GRACE_SECONDS = 0.05
# These refusals hold for every copy of a request, including one that is still in transit.
_FINAL = {"key-voided", "idempotency-key-reused", "hold-confirmed", "hold-released"}


@dataclass(frozen=True)
class Hold:
    """Units set aside for a buyer. Times are RFC 3339 text."""

    id: str
    item: str
    state: Literal["waiting", "held", "sold", "released", "expired", "returned"]
    quantity: int
    sold: int
    region: str
    placed_at: str
    expires_at: str
    expires_in_ms: int
    extends_left: int
    revision: int
    buyer: str | None = None
    reference: str | None = None
    ahead: int | None = None
    units: list[str] | None = field(default=None, hash=False)
    adjacent: bool | None = None
    lines: list[Hold] | None = field(default=None, hash=False)
    cart: str | None = None


@dataclass(frozen=True)
class Held:
    """The key has a hold. `replayed` is true if an earlier attempt made it."""

    hold: Hold
    replayed: bool


@dataclass(frozen=True)
class Waiting:
    """The key's hold is in the waiting list. Charge nothing before it is held."""

    hold: Hold
    replayed: bool


@dataclass(frozen=True)
class Done:
    """The hold was changed. `replayed` is true if an earlier attempt changed it."""

    hold: Hold
    replayed: bool


@dataclass(frozen=True)
class Refused:
    """A definite no. `reason` is a problem's slug, such as `sold-out`, or `unavailable`."""

    reason: str
    detail: str
    problem: Json = field(default_factory=dict)


@dataclass(frozen=True)
class Unknown:
    """The call may still take effect. Repeat it with the same key and `again=True`."""

    key: str
    detail: str


class HoldfastError(Exception):
    """`Client.request` failed. `reason` is a slug, `unavailable` or `outcome-unknown`."""

    def __init__(self, reason: str, detail: str, problem: Json) -> None:
        super().__init__(f"{reason}: {detail}")
        self.reason = reason
        self.problem = problem


@dataclass(frozen=True)
class _Attempt:
    """The result of one attempt. `retry` means that nothing was taken."""

    kind: Literal["ok", "refused", "retry", "unanswered"]
    detail: str = ""
    body: Json = field(default_factory=dict)
    slug: str = ""
    replayed: bool = False
    back_off: bool = False

    def refusal(self) -> Refused:
        reason = self.slug if self.kind == "refused" else "unavailable"
        return Refused(reason, self.detail, self.body)


@dataclass(eq=False)
class _Placement:
    """One attempt to place, waiting to be sent alone or in a batch."""

    item: str
    key: str
    body: Json
    until: float
    taken: bool = False
    result: _Attempt | None = None
    finished: bool = False


def _classify(status: int, body: Json | None, replayed: bool) -> _Attempt:
    if 200 <= status < 300:
        if body is None:
            return _Attempt("unanswered", f"{status} without a JSON body")
        return _Attempt("ok", body=body, replayed=replayed)
    body = body or {}
    slug = str(body.get("type", "")).partition("/problems/")[2]
    detail = f"{status} {slug}: {body.get('detail', '')}" if slug else f"HTTP status {status}"
    # Only Holdfast's own 503 promises that nothing was taken; a proxy's does not.
    if status >= 500 and not (status == 503 and slug):
        return _Attempt("unanswered", detail, body)
    stays_paused = slug == "item-paused" and body.get("reason") in ("operator", "invariant")
    # A cart that lost a line has been released, which uses up its key.
    spent = "line" in body and body.get("retry_same_key") is False
    if status in (421, 425, 429, 503) and not stays_paused and not spent:
        return _Attempt("retry", detail, body, back_off=status == 429 or slug == "overloaded")
    return _Attempt("refused", detail, body, slug or f"http-{status}")


def _hold(body: Json) -> Hold:
    if "lines" in body:
        body = body | {"lines": [_hold(line) for line in body["lines"]]}
    return Hold(**{f.name: body[f.name] for f in fields(Hold) if f.name in body})


def _present(**members: object) -> Json:
    return {name: value for name, value in members.items() if value is not None}


def _segment(name: str) -> str:
    return quote(name, safe="")


def _check_header(name: str, value: str) -> str:
    if not re.fullmatch(r"[!-~]([ -~]{0,126}[!-~])?", value):
        raise ValueError(f"{name} needs 1 to 128 printable ASCII characters, no space at an end")
    return value


class Client:
    """A connection to one cluster. Share it between threads, and create it after any fork.

    `timeout` bounds a whole call and `attempt_timeout` one attempt, both in seconds.
    `ca_file` names the PEM file of a private certificate authority.
    Methods raise `ValueError` for a key that is not 1 to 128 printable ASCII characters.
    """

    def __init__(
        self,
        nodes: str | Sequence[str],
        *,
        token: str | None = None,
        tenant: str | None = None,
        ca_file: str | None = None,
        timeout: float = 10.0,
        attempt_timeout: float = 2.0,
    ) -> None:
        urls = nodes.split(",") if isinstance(nodes, str) else nodes
        self._nodes = [urlsplit(url.strip().rstrip("/")) for url in urls]
        schemes = {node.scheme if node.hostname else "" for node in self._nodes}
        if schemes not in ({"http"}, {"https"}):
            raise ValueError("nodes must all be http://host:port or all be https://host:port")
        self._tls = ssl.create_default_context(cafile=ca_file) if "https" in schemes else None
        self._headers = {"content-type": "application/json"}
        if token is not None:
            self._headers["authorization"] = "Bearer " + _check_header("token", token.strip())
        if tenant is not None:
            self._headers["holdfast-tenant"] = _check_header("tenant", tenant)
        self._timeout = timeout
        self._attempt_timeout = attempt_timeout
        self._lock = threading.Condition()
        self._current = 0
        self._idle: list[list[tuple[float, http.client.HTTPConnection]]] = [[] for _ in urls]
        self._queue: list[_Placement] = []
        self._in_flight = 0

    def place(
        self,
        item: str,
        quantity: int | None = None,
        *,
        key: str,
        buyer: str | None = None,
        region: str | None = None,
        ttl_ms: int | None = None,
        reference: str | None = None,
        units: list[str] | None = None,
        category: str | None = None,
        section: str | None = None,
        row: str | None = None,
        adjacent: bool | None = None,
        lines: list[Json] | None = None,
        again: bool = False,
    ) -> Held | Refused | Unknown:
        """Sets units aside. Pass `again` if an earlier call with this key has no known result.

        `quantity` defaults to 1, or to the number of `units`. Without `units`, a distinct item
        gives its best. `lines`, like `[{"item": "parking", "quantity": 1}]`, make the hold a cart.
        """
        if quantity is None and units is None:
            quantity = 1
        terms = _present(quantity=quantity, ttl_ms=ttl_ms, reference=reference, lines=lines or None)
        terms |= _present(
            units=units, category=category, section=section, row=row, adjacent=adjacent
        )
        return self._place(item, key, _present(buyer=buyer, region=region), terms, again)

    def place_or_wait(
        self,
        item: str,
        quantity: int = 1,
        *,
        key: str,
        buyer: str,
        wait_ms: int,
        ttl_ms: int | None = None,
        reference: str | None = None,
        again: bool = False,
    ) -> Held | Waiting | Refused | Unknown:
        """Like `place`, but joins the item's waiting list if too few units are free.

        Repeat the call with `again=True` to see whether the hold has its units.
        """
        terms = _present(quantity=quantity, ttl_ms=ttl_ms, reference=reference, wait_ms=wait_ms)
        placed = self._place(item, key, {"buyer": buyer}, terms, again)
        if isinstance(placed, Held) and placed.hold.state == "waiting":
            return Waiting(placed.hold, placed.replayed)
        return placed

    def _place(
        self, item: str, key: str, scope: Json, terms: Json, again: bool
    ) -> Held | Refused | Unknown:
        _check_header("key", key)
        body = terms | scope
        # A value that cannot be sent must raise here, not in the thread that sends the batch.
        json.dumps([_segment(item), body])
        deadline = time.monotonic() + self._timeout
        time_to_void = min(self._timeout / 4, 1.0)
        # A cart cannot travel in a batch.
        send = self._send_alone if "lines" in body else self._submit
        last, doubt = self._retry(
            lambda until: send(_Placement(item, key, body, until)), deadline - time_to_void
        )
        if last.kind == "ok":
            return Held(_hold(last.body), last.replayed)
        if not (doubt or again) or last.slug in _FINAL or last.slug == "hold-expired":
            return last.refusal()

        path = f"/v1/receipts/{_segment(key)}/void"
        void, _ = self._call("POST", path, scope | {"item": item}, key, deadline)
        if void.kind == "ok" and void.body.get("hold"):
            hold = _hold(void.body["hold"])
            if "lines" in body and hold.state in ("held", "sold"):
                # A receipt omits a cart's lines.
                read, _ = self._call("GET", f"/v1/holds/{hold.id}", None, None, deadline)
                hold = _hold(read.body) if read.kind == "ok" else hold
            if hold.state in ("held", "sold") or (hold.state == "waiting" and "wait_ms" in body):
                return Held(hold, replayed=True)
            # The refusal of a line is the reason that its cart has ended.
            if "line" in last.body:
                return last.refusal()
            return Refused(f"hold-{hold.state}", f"the key made {hold.id}, which is {hold.state}")
        if void.body.get("state") == "voided" or void.slug == "idempotency-key-reused":
            return last.refusal()
        return Unknown(key, f"{last.detail}; the void failed too: {void.detail}")

    def confirm(
        self,
        hold_id: str,
        *,
        key: str,
        quantity: int | None = None,
        units: list[str] | None = None,
        reacquire: bool = False,
        reference: str | None = None,
        again: bool = False,
    ) -> Done | Refused | Unknown:
        """Sells a hold, or some of its units. Refund nothing while the result is unknown."""
        body = _present(quantity=quantity, units=units, reacquire=reacquire, reference=reference)
        return self._change(hold_id, "confirm", body, key, again)

    def extend(
        self, hold_id: str, *, key: str, ttl_ms: int | None = None, again: bool = False
    ) -> Done | Refused | Unknown:
        """Moves a hold's deadline to `ttl_ms` from now."""
        return self._change(hold_id, "extend", _present(ttl_ms=ttl_ms), key, again)

    def release(
        self, hold_id: str, *, key: str, reason: str | None = None, again: bool = False
    ) -> Done | Refused | Unknown:
        """Gives a hold's units back."""
        return self._change(hold_id, "release", _present(reason=reason), key, again)

    def return_units(
        self,
        hold_id: str,
        *,
        key: str,
        quantity: int | None = None,
        units: list[str] | None = None,
        again: bool = False,
    ) -> Done | Refused | Unknown:
        """Brings sold units back to stock: `quantity`, the named `units`, or all of them."""
        return self._change(hold_id, "return", _present(quantity=quantity, units=units), key, again)

    def availability(self, item: str, *, linearizable: bool = False) -> Json:
        """Reads an item's figures. Raises `HoldfastError`."""
        query = "?consistency=linearizable" if linearizable else ""
        return self.request("GET", f"/v1/items/{_segment(item)}/availability{query}")

    def walk(self, kind: Literal["items", "holds"], **parameters: str) -> Iterator[Json]:
        """Lists items or holds, fetching page after page. Raises `HoldfastError`."""
        query = {"limit": "1000"} | parameters
        while True:
            page = self.request("GET", f"/v1/{kind}?{urlencode(query, quote_via=quote)}")
            yield from page[kind]
            if not page.get("next_cursor"):
                return
            query["cursor"] = page["next_cursor"]

    def request(
        self, method: str, path: str, body: Json | None = None, *, key: str | None = None
    ) -> Json:
        """Makes any other call. Raises `HoldfastError`.

        An unanswered change is repeated only if it has a key.
        """
        last, doubt = self._call(method, path, body, key, time.monotonic() + self._timeout)
        if last.kind == "ok":
            return last.body
        reason = "outcome-unknown" if doubt and method != "GET" else last.refusal().reason
        raise HoldfastError(reason, last.detail, last.body)

    def close(self) -> None:
        """Closes the idle connections."""
        with self._lock:
            for idle in self._idle:
                while idle:
                    idle.pop()[1].close()

    def _change(
        self, hold_id: str, verb: str, body: Json, key: str, again: bool
    ) -> Done | Refused | Unknown:
        path = f"/v1/holds/{_segment(hold_id)}/{verb}"
        last, doubt = self._call("POST", path, body, key, time.monotonic() + self._timeout)
        if last.kind == "ok":
            return Done(_hold(last.body), last.replayed)
        # With `reacquire`, a copy that is still in transit can sell an expired hold.
        final = last.slug in _FINAL or (last.slug == "hold-expired" and not body.get("reacquire"))
        return Unknown(key, last.detail) if (doubt or again) and not final else last.refusal()

    def _call(
        self, method: str, path: str, body: Json | None, key: str | None, deadline: float
    ) -> tuple[_Attempt, bool]:
        return self._retry(
            lambda until: self._send(method, path, body, key, until),
            deadline,
            idempotent=method == "GET" or key is not None,
        )

    def _retry(
        self, attempt: Callable[[float], _Attempt], deadline: float, idempotent: bool = True
    ) -> tuple[_Attempt, bool]:
        """Returns the last attempt, and whether any attempt went unanswered."""
        last, doubt, pause = _Attempt("retry", "no time was left for an attempt"), False, 0.01
        while (now := time.monotonic()) + 0.002 < deadline:
            last = attempt(min(deadline, now + self._attempt_timeout))
            doubt = doubt or last.kind == "unanswered"
            if last.kind in ("ok", "refused") or (doubt and not idempotent):
                break
            wait = random.uniform(0, pause) + (0.5 if last.back_off else 0)
            time.sleep(max(0, min(wait, deadline - time.monotonic())))
            pause = min(pause * 2, 0.5)
        return last, doubt

    def _submit(self, own: _Placement) -> _Attempt:
        """Sends at once if there is room; otherwise the next sender takes all waiting callers."""
        batch: list[_Placement] = []
        with self._lock:
            self._queue.append(own)
            try:
                has_turn = self._lock.wait_for(
                    lambda: own.taken or self._in_flight < _BATCHES_IN_FLIGHT,
                    own.until - time.monotonic(),
                )
            finally:
                if not own.taken:
                    self._queue.remove(own)
            if not has_turn:
                return _Attempt("retry", "earlier requests are still unanswered")
            if own.taken:
                self._lock.wait_for(lambda: own.finished)
            else:
                batch = [own, *self._queue[: _BATCH_MAX - 1]]
                del self._queue[: _BATCH_MAX - 1]
                self._in_flight += 1
                for placement in batch:
                    placement.taken = True
                    placement.result = _Attempt("unanswered", "the batch was interrupted")
        if batch:
            try:
                for placement, result in zip(batch, self._send_batch(batch), strict=False):
                    placement.result = result
            finally:
                with self._lock:
                    self._in_flight -= 1
                    for placement in batch:
                        placement.finished = True
                    self._lock.notify_all()
        return own.result or self._send_alone(own)

    def _send_alone(self, placement: _Placement) -> _Attempt:
        path = f"/v1/items/{_segment(placement.item)}/holds"
        return self._send("POST", path, placement.body, placement.key, placement.until)

    def _send_batch(self, batch: list[_Placement]) -> Sequence[_Attempt | None]:
        """Returns `None` for each placement that its caller must send alone."""
        if len(batch) == 1:
            return [self._send_alone(batch[0])]
        operations = [{"op": "place", "key": p.key, "item": p.item} | p.body for p in batch]
        node, until = self._current, min(p.until for p in batch)
        whole = self._send("POST", "/v1/holds:batch", {"operations": operations}, None, until)
        if whole.kind != "ok":
            # One caller's oversized value must not refuse the others.
            return [None if whole.kind == "refused" else whole] * len(batch)
        results = [
            _classify(r["status"], r.get("problem") or r.get("hold"), r.get("replayed", False))
            for r in whole.body.get("results", [])
        ]
        self._leave_if_failing(node, results)
        return results

    def _send(
        self, method: str, path: str, body: Json | None, key: str | None, until: float
    ) -> _Attempt:
        left_ms = int((until - time.monotonic()) * 1000)
        headers = self._headers | {"holdfast-deadline-ms": str(min(max(left_ms, 1), 30_000))}
        if key is not None:
            headers["idempotency-key"] = _check_header("key", key)
        data = None if body is None else json.dumps(body, separators=(",", ":")).encode()
        node = self._current
        attempt = self._exchange(node, method, path, headers, data, until)
        self._leave_if_failing(node, [attempt])
        return attempt

    def _leave_if_failing(self, node: int, attempts: Sequence[_Attempt]) -> None:
        if any(attempt.kind in ("retry", "unanswered") for attempt in attempts):
            with self._lock:
                if self._current == node:
                    self._current = (node + 1) % len(self._nodes)

    def _exchange(
        self,
        node: int,
        method: str,
        path: str,
        headers: Mapping[str, str],
        data: bytes | None,
        until: float,
    ) -> _Attempt:
        url = self._nodes[node]
        try:
            connection = self._reuse(node) or self._connect(url, until)
        except OSError as error:
            return _Attempt("retry", f"{url.netloc}: {error}")
        try:
            connection.sock.settimeout(max(until - time.monotonic(), 0) + _GRACE_SECONDS)
            connection.request(method, url.path + path, data, headers)
            response = connection.getresponse()
            text = response.read(_ANSWER_BYTES_MAX)
        except (OSError, http.client.HTTPException) as error:
            connection.close()
            return _Attempt("unanswered", f"{url.netloc}: {error}")
        if response.will_close or not response.isclosed():
            connection.close()
        else:
            with self._lock:
                self._idle[node].append((time.monotonic(), connection))
        try:
            body = json.loads(text)
        except ValueError:
            body = None
        replayed = response.getheader("idempotent-replayed") == "true"
        return _classify(response.status, body if isinstance(body, dict) else None, replayed)

    def _reuse(self, node: int) -> http.client.HTTPConnection | None:
        with self._lock:
            while self._idle[node]:
                since, connection = self._idle[node].pop()
                if time.monotonic() - since < _IDLE_SECONDS:
                    return connection
                connection.close()
        return None

    def _connect(self, url: SplitResult, until: float) -> http.client.HTTPConnection:
        timeout = min(max(until - time.monotonic(), 0.001), 1.0)
        connection = (
            http.client.HTTPSConnection(url.netloc, timeout=timeout, context=self._tls)
            if self._tls
            else http.client.HTTPConnection(url.netloc, timeout=timeout)
        )
        connection.connect()
        return connection
