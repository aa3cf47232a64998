"""A client for Holdfast in one file. Needs Python 3.10 and only its standard library.

Every retry repeats the same idempotency key. A timeout is never reported as a refusal:
after an unanswered attempt, `Client.place` voids the key before it says no.
"""

from __future__ import annotations

import http.client
import json
import os
import random
import re
import reprlib
import ssl
import string
import threading
import time
import uuid
import weakref
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, fields, replace
from typing import Any, Literal
from urllib.parse import SplitResult, quote, urlsplit

__all__ = [
    "Client",
    "Counted",
    "Done",
    "Held",
    "Hold",
    "HoldfastError",
    "Json",
    "Refused",
    "Response",
    "Stock",
    "Unknown",
    "Waiting",
]

Json = dict[str, Any]

_BATCH_MAX = 500
_BATCHES_IN_FLIGHT = 2
# A larger operation travels alone, so that it cannot push a batch over a node's body limit.
_BATCHED_BYTES_MAX = 2_000
_INTEGER_MAX = 2**53 - 1
# Sockets and locks refuse an infinite timeout.
_ATTEMPT_SECONDS_MAX = 86_400.0
_ANSWER_BYTES_MAX = 16 << 20
_STOCK_ITEMS_MAX = 100
# Many proxies refuse a request line above 8 KiB.
_QUERY_BYTES_MAX = 7_000
_IDLE_SECONDS = 30.0
# The node answers by the deadline; the answer then needs time to arrive.
_GRACE_SECONDS = 0.05
# These refusals hold for every copy of a request, including one that is still in transit.
_FINAL = {"key-voided", "idempotency-key-reused", "hold-confirmed", "hold-released", "hold-shipped"}
# So does `not-replaceable`, except for a hold that can still get its units or be sold.
_MAY_BECOME_REPLACEABLE = ("waiting", "not-sold")
_LINE_MEMBER = re.compile(
    "item|quantity|units|category|section|row|adjacent|region|reference|buyer"
)
_LONG_POLL = re.compile(r"(/v1/events\?(?:.*&)?wait_ms=)([0-9]{1,5})(&.*|)")


@dataclass(frozen=True)
class Hold:
    """Units set aside for a buyer. Times are RFC 3339 text.

    `state` and `sold` describe the hold's own item: a `returned` cart may still have sold `lines`.
    """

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
    line_count: int | None = None
    wait_ms: int | None = None
    offered_at: str | None = None
    confirm_reference: str | None = None
    release_reason: str | None = None
    shipped: int = 0
    replaces: str | None = None
    included: bool = False
    returning: bool = False
    stayed_sold: list[int] | None = field(default=None, hash=False)


@dataclass(frozen=True)
class Stock:
    """An item's figures. Read them before a stock-take, and pass them to `Client.count` after it.

    `on_hand`, `allowance` and `short` are `None` until the item's first count or allowance.
    `limited_by` names the part that limits a bundle's `available`.
    """

    item: str
    state: Literal["on-sale", "sold-out", "scheduled", "over", "paused", "closed"]
    available: int
    held: int
    sold: int
    shipped: int
    total: int
    revision: int
    on_hand: int | None = None
    allowance: int | None = None
    short: int | None = None
    limited_by: str | None = None


@dataclass(frozen=True)
class Counted:
    """A count or an allowance was recorded. The shelf lacks `short` of the promised units."""

    item: str
    revision: int
    on_hand: int
    allowance: int
    shipped: int
    short: int
    replayed: bool


@dataclass(frozen=True)
class Held:
    """The key has a hold. `replayed` is true if an earlier attempt made it.

    A replayed hold that is `sold`, or a cart that is `returned`, has been confirmed.
    """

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
    """A definite no. `reason` is a problem's slug, such as `sold-out`, or `unavailable`.

    With `too-many-requests`, `retry_after_s` is the time until the limit allows another attempt.
    """

    reason: str
    detail: str
    problem: Json = field(default_factory=dict)
    retry_after_s: int | None = None


@dataclass(frozen=True)
class Unknown:
    """The call may still take effect. Repeat it with the same key and `again=True`.

    After `Client.ship`, which needs neither, `key` is empty.
    """

    key: str
    detail: str


@dataclass(frozen=True)
class Response:
    """A successful answer. Pass its `etag` as `if_match` to change only what was read."""

    status: int
    body: Json
    etag: str | None
    replayed: bool


class HoldfastError(Exception):
    """`Client.request` failed. `reason` is a slug, `unavailable` or `outcome-unknown`."""

    def __init__(
        self, reason: str, detail: str, problem: Json, retry_after_s: int | None = None
    ) -> None:
        super().__init__(f"{reason}: {detail}")
        self.reason = reason
        self.problem = problem
        self.retry_after_s = retry_after_s


@dataclass(frozen=True)
class _Attempt:
    """The result of one attempt. `retry` means that nothing was taken."""

    kind: Literal["ok", "refused", "retry", "unanswered"]
    detail: str = ""
    body: Json = field(default_factory=dict)
    slug: str = ""
    replayed: bool = False
    back_off: bool = False
    status: int = 0
    etag: str | None = None
    retry_after_s: int | None = None

    def refusal(self) -> Refused:
        return Refused(self.slug or "unavailable", self.detail, self.body, self.retry_after_s)

    def is_final(self) -> bool:
        """Returns whether the refusal also holds for a copy that is still in transit."""
        if self.slug == "not-replaceable":
            return self.body.get("reason") not in _MAY_BECOME_REPLACEABLE
        return self.slug in _FINAL

    def limits_every_node(self) -> bool:
        """Returns whether a 429 names a limit that another node would apply too."""
        return "type" in self.body and self.body.get("reason") not in ("tenant", "in-flight")


@dataclass(frozen=True)
class _Call:
    """One request, the same in every attempt."""

    method: str
    path: str
    body: Json | None = None
    key: str | None = None
    if_match: str | None = None


@dataclass(eq=False)
class _Queued:
    """One attempt to place or to ship, waiting to be sent alone or in a batch."""

    operation: Json
    call: _Call
    until: float
    taken: bool = False
    result: _Attempt | None = None
    finished: bool = False


class _ProcessState:
    """The connections, lock and queue of a client, which two processes must never share."""

    def __init__(self, node_count: int) -> None:
        self.pid: int | None = os.getpid()
        self.lock = threading.Condition()
        self.idle: list[list[tuple[float, http.client.HTTPConnection]]]
        self.idle = [[] for _ in range(node_count)]
        self.queue: list[_Queued] = []
        self.in_flight = 0
        _STATES.add(self)

    def reuse(self, node: int) -> http.client.HTTPConnection | None:
        with self.lock:
            while self.idle[node]:
                since, connection = self.idle[node].pop()
                if time.monotonic() - since < _IDLE_SECONDS:
                    return connection
                connection.close()
        return None

    def close_idle(self) -> None:
        closing, self.idle = self.idle, [[] for _ in self.idle]
        for idle in closing:
            for _, connection in idle:
                connection.close()

    def abandon(self) -> None:
        """Runs in a child, without the lock, whose owner may not exist there.

        Closing a copy of a socket sends nothing, so the parent's connection stays open.
        """
        self.pid = None
        self.close_idle()


def _abandon_all() -> None:
    for state in list(_STATES):
        state.abandon()


_STATES: weakref.WeakSet[_ProcessState] = weakref.WeakSet()
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_abandon_all)


def _classify(
    status: int, body: Json | None, replayed: bool, retry_after: str = "", etag: str | None = None
) -> _Attempt:
    if 200 <= status < 300:
        if body is None:
            return _Attempt("unanswered", f"{status} without a JSON body")
        return _Attempt("ok", body=body, replayed=replayed, status=status, etag=etag)
    body = body or {}
    slug = str(body.get("type", "")).partition("/problems/")[2]
    detail = f"{status} {slug}: {body.get('detail', '')}" if slug else f"HTTP status {status}"
    # Only Holdfast's own 503 promises that nothing was taken; a proxy's does not.
    if status >= 500 and not (status == 503 and slug):
        return _Attempt("unanswered", detail, body)
    stays_paused = slug == "item-paused" and body.get("reason") in ("operator", "invariant")
    # A cart that lost a line has been released, which uses up its key.
    spent = "line" in body and body.get("retry_same_key") is False
    if status == 429:
        wait = int(retry_after) if re.fullmatch("[0-9]{1,9}", retry_after) else None
        limited = _Attempt("retry", detail, body, "too-many-requests", retry_after_s=wait)
        return replace(limited, kind="refused") if spent else replace(limited, back_off=True)
    if status in (421, 425, 503) and not stays_paused and not spent:
        return _Attempt("retry", detail, body, back_off=slug == "overloaded")
    return _Attempt("refused", detail, body, slug or f"http-{status}")


def _known(kind: type[Hold | Stock | Counted], body: Json) -> Json:
    """Returns the members of an answer that the class has. A newer node may send more."""
    return {f.name: body[f.name] for f in fields(kind) if f.name in body}


def _hold(body: Json) -> Hold:
    if "lines" in body:
        body = body | {"lines": [_hold(line) for line in body["lines"]]}
    return Hold(**_known(Hold, body))


def _may_be_sold(cart: Json) -> bool:
    """Returns whether a returned cart may have a sold line. A held line is about to be sold."""
    return "lines" not in cart or any(it["state"] in ("sold", "held") for it in cart["lines"])


def _wrong(name: str, rule: str, value: object) -> str:
    return f"{name} must be {rule}, not {reprlib.repr(value)}"


def _text(name: str, value: object) -> str:
    if not isinstance(value, str):
        raise TypeError(_wrong(name, "a string", value))
    return value


def _integer(name: str, value: object) -> int:
    if isinstance(value, bool) or not isinstance(value, int | float):
        raise TypeError(_wrong(name, "an integer", value))
    if not abs(value) <= _INTEGER_MAX or value != int(value):
        raise ValueError(_wrong(name, "a whole number below 2**53", value))
    return int(value)


def _flag(name: str, value: object) -> bool:
    if not isinstance(value, bool):
        raise TypeError(_wrong(name, "True or False", value))
    return value


def _seconds(name: str, value: object) -> float:
    if isinstance(value, bool) or not isinstance(value, int | float):
        raise TypeError(_wrong(name, "a number of seconds", value))
    if not value > 0:
        raise ValueError(_wrong(name, "above 0", value))
    return value


def _member(name: str, value: object, prefix: str) -> object:
    """Returns a checked copy of one member of a request about a hold."""
    label = prefix + name
    if name in ("quantity", "ttl_ms", "wait_ms", "shipped", "allowance"):
        return _integer(label, value)
    if name in ("adjacent", "reacquire"):
        return _flag(label, value)
    if name == "returns":
        return _sold_units(label, value)
    if name in ("units", "lines"):
        if not isinstance(value, list | tuple):
            raise TypeError(_wrong(label, "a list", value))
        check = _text if name == "units" else _line
        return [check(f"{label}[{at}]", each) for at, each in enumerate(value)]
    return _text(label, value)


def _members(prefix: str = "", /, **members: object) -> Json:
    """Returns checked copies of the members that are not `None`."""
    return {name: _member(name, it, prefix) for name, it in members.items() if it is not None}


def _selection(prefix: str = "", /, **members: object) -> Json:
    """Like `_members`, for the units of one item: one unit, unless the members say otherwise."""
    checked = _members(prefix, **members)
    return checked if "units" in checked else {"quantity": 1} | checked


def _line(name: str, line: object) -> Json:
    if not isinstance(line, Mapping):
        raise TypeError(_wrong(name, 'a dict like {"item": "cap"}', line))
    for member in line:
        if not (isinstance(member, str) and _LINE_MEMBER.fullmatch(member)):
            raise TypeError(_wrong(f"a member of {name}", _LINE_MEMBER.pattern, member))
    _text(f"{name}.item", line.get("item"))
    return _selection(f"{name}.", **line)


def _sold_units(name: str, value: object) -> Json:
    given = {k: v for k, v in value.items() if v is not None} if isinstance(value, Mapping) else {}
    if given.keys() not in ({"hold", "quantity"}, {"hold", "units"}):
        raise TypeError(_wrong(name, 'a dict with "hold" and either "quantity" or "units"', value))
    return _members(f"{name}.", **given)


def _row(value: object) -> Stock:
    if not isinstance(value, Stock):
        raise TypeError(_wrong("row", "a Stock that `Client.stock` returned", value))
    return value


def _stock_queries(items: Iterable[str]) -> list[str]:
    """Returns the queries that together name each item once."""
    if isinstance(items, str | bytes) or not isinstance(items, Iterable):
        raise TypeError(_wrong("items", "a list of names", items))
    queries: list[list[str]] = []
    size = 0
    for pair in dict.fromkeys(f"item={_segment('each of items', it)}" for it in items):
        size += len(pair) + 1
        if not queries or len(queries[-1]) == _STOCK_ITEMS_MAX or size > _QUERY_BYTES_MAX:
            queries.append([])
            size = len(pair) + 1
        queries[-1].append(pair)
    return ["&".join(pairs) for pairs in queries]


def _early_refusal(body: Json) -> _Attempt | None:
    """Refuses, as a node would, two faults that come from a buyer's input rather than from code."""
    # In a return, `lines` is a flag.
    lines = body["lines"] if isinstance(body.get("lines"), list) else []
    parts = [("", body), ("returns.", body.get("returns", {}))]
    parts += [(f"lines.{at}.", it) for at, it in enumerate(lines)]
    for prefix, part in parts:
        for name, value in part.items():
            texts = value if name == "units" else [value]
            if not texts:
                rule = "must list at least one unit"
            elif any(isinstance(it, str) and re.search("[\ud800-\udfff]", it) for it in texts):
                rule = "must be Unicode text, without a lone surrogate"
            else:
                continue
            problem = {
                "type": "/problems/validation",
                "detail": f"`{prefix}{name}` {rule}.",
                "errors": [{"field": prefix + name, "rule": rule}],
            }
            return _classify(422, problem | {"status": 422}, replayed=False)
    return None


def _segment(name: str, value: object) -> str:
    segment = quote(_text(name, value), safe="")
    if not segment:
        raise ValueError(f"{name} must not be empty")
    # A proxy would resolve these two like directory names.
    return segment.replace(".", "%2E") if segment in (".", "..") else segment


def _check_path(path: str) -> str:
    """Returns the path with its spaces and its characters beyond ASCII percent-encoded."""
    route = _text("path", path).partition("?")[0]
    if not route.startswith("/") or "//" in route or re.search(r"[#\x00-\x1f\x7f]", path):
        rule = "like /v1/items/mug, with each name percent-encoded and none empty"
        raise ValueError(_wrong("path", rule, path))
    return quote(path, safe=string.punctuation)


def _check_header(name: str, value: str) -> str:
    if not isinstance(value, str):
        raise TypeError(f"{name} must be a string, not {type(value).__name__}")
    if not re.fullmatch(r"[!-~]([ -~]{0,126}[!-~])?", value):
        raise ValueError(f"{name} needs 1 to 128 printable ASCII characters, no space at an end")
    return value


def _query_value(name: str, value: object) -> str:
    if isinstance(value, bool) or not isinstance(value, str | int | uuid.UUID):
        raise TypeError(_wrong(name, "a string or an integer", value))
    return value if isinstance(value, str) else str(value)


def _entity_tag(value: int | str) -> str:
    if isinstance(value, str):
        return _check_header("if_match", value)
    return f'"{_integer("if_match", value)}"'


def _node_url(text: str) -> SplitResult:
    url = urlsplit(_text("a node", text).strip().rstrip("/"))
    # This also loads the codec now: a fork during its first import could block the child.
    host = (url.hostname or "").encode("idna")
    if not host or url.port == 0 or re.search(r"[\s?#@]", url.geturl()):
        raise ValueError("each node must be http://host:port or https://host:port")
    return url


class Client:
    """A connection to one cluster. Threads may share it, and it may be used after a fork.

    `timeout` bounds a whole call and `attempt_timeout` one attempt, both in seconds.
    `ca_file` names the PEM file of a private certificate authority.
    Methods raise `TypeError` or `ValueError`, before any request, for a value that cannot be sent
    as it is meant. A key is 1 to 128 printable ASCII characters.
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
        self._nodes = [_node_url(url) for url in urls]
        schemes = {node.scheme for node in self._nodes}
        if schemes not in ({"http"}, {"https"}):
            raise ValueError("nodes must all be http://host:port or all be https://host:port")
        self._tls = ssl.create_default_context(cafile=ca_file) if "https" in schemes else None
        self._headers = {"content-type": "application/json"}
        if token is not None:
            token = token.strip() if isinstance(token, str) else token
            self._headers["authorization"] = "Bearer " + _check_header("token", token)
        if tenant is not None:
            self._headers["holdfast-tenant"] = _check_header("tenant", tenant)
        self._timeout = _seconds("timeout", timeout)
        attempt_timeout = _seconds("attempt_timeout", attempt_timeout)
        self._attempt_timeout = min(attempt_timeout, _ATTEMPT_SECONDS_MAX)
        self._current = 0
        self._state = _ProcessState(len(self._nodes))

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
        replaces: str | None = None,
        returns: Json | None = None,
        again: bool = False,
    ) -> Held | Refused | Unknown:
        """Sets units aside. Pass `again` if an earlier call with this key has no known result.

        `quantity` defaults to 1, or to the number of `units`, also in a line. Without `units`, a
        distinct item gives its best. `lines`, like `[{"item": "parking"}]`, make the hold a cart.

        In the same step, `replaces` releases the unsold hold with this id, and `returns`, like
        `{"hold": id, "quantity": 2}`, takes back sold units; `quantity` then defaults to as many.
        Both leave the old hold unchanged if the placement is refused.
        """
        given_back = _members(replaces=replaces, returns=returns)
        if quantity is None and units is None:
            quantity = given_back.get("returns", {}).get("quantity")
        terms = given_back | _selection(
            quantity=quantity, units=units, category=category, section=section, row=row
        )
        terms |= _members(adjacent=adjacent, ttl_ms=ttl_ms, reference=reference, lines=lines)
        if not terms.get("lines"):
            terms.pop("lines", None)
        return self._place(item, key, _members(buyer=buyer, region=region), terms, again)

    def place_or_wait(
        self,
        item: str,
        quantity: int = 1,
        *,
        key: str,
        buyer: str,
        wait_ms: int,
        region: str | None = None,
        ttl_ms: int | None = None,
        reference: str | None = None,
        again: bool = False,
    ) -> Held | Waiting | Refused | Unknown:
        """Like `place`, but joins the item's waiting list if too few units are free.

        Repeat the call with `again=True` to see whether the hold has its units.
        """
        terms = _selection(quantity=quantity, ttl_ms=ttl_ms, reference=reference)
        terms["wait_ms"] = _integer("wait_ms", wait_ms)
        scope = _members(buyer=_text("buyer", buyer), region=region)
        placed = self._place(item, key, scope, terms, again)
        if isinstance(placed, Held) and placed.hold.state == "waiting":
            return Waiting(placed.hold, placed.replayed)
        return placed

    def _place(
        self, item: str, key: str, scope: Json, terms: Json, again: bool
    ) -> Held | Refused | Unknown:
        body = terms | scope
        path = f"/v1/items/{_segment('item', item)}/holds"
        call = _Call("POST", path, body, _check_header("key", key))
        operation = {"op": "place", "key": key, "item": item} | body
        is_cart = "lines" in body
        # An older node refuses a cart in a batch.
        attempt = self._sender(call, None if is_cart else operation)
        deadline = time.monotonic() + self._timeout
        time_to_void = min(self._timeout / 4, 1.0)
        early = _early_refusal(body)
        last, doubt = (early, False) if early else self._retry(attempt, deadline - time_to_void)
        if is_cart:
            last = self._review_returned(last, deadline, has_lines=True)
        if last.kind == "ok":
            return Held(_hold(last.body), last.replayed)
        if not (doubt or again) or last.is_final() or last.slug == "hold-expired":
            return last.refusal()

        path = f"/v1/receipts/{_segment('key', key)}/void"
        void, _ = self._call(_Call("POST", path, scope | {"item": item}, key), deadline)
        if void.kind == "ok" and (found := void.body.get("hold")):
            live = {"held", "sold"} | ({"waiting"} if "wait_ms" in body else set())
            if (is_cart or found.get("line_count")) and found["state"] in live | {"returned"}:
                # A receipt omits a cart's lines.
                found = self._read_hold(found, deadline) or found
                if _may_be_sold(found):
                    live.add("returned")
            hold = _hold(found)
            if hold.state in live:
                return Held(hold, replayed=True)
            # The refusal of a line is the reason that its cart has ended.
            if "line" in last.body:
                return last.refusal()
            return Refused(f"hold-{hold.state}", f"the key made {hold.id}, which is {hold.state}")
        if void.body.get("state") == "voided" or void.slug == "idempotency-key-reused":
            problem = last.body and last.body | {"retry_same_key": False}
            detail = f"{last.detail} (the key is now void: a new attempt needs a new key)"
            return replace(last, body=problem, detail=detail).refusal()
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
        body = _members(quantity=quantity, units=units, reacquire=reacquire, reference=reference)
        return self._change(hold_id, "confirm", body, key, again)

    def extend(
        self, hold_id: str, *, key: str, ttl_ms: int | None = None, again: bool = False
    ) -> Done | Refused | Unknown:
        """Moves a hold's deadline to `ttl_ms` from now."""
        return self._change(hold_id, "extend", _members(ttl_ms=ttl_ms), key, again)

    def release(
        self, hold_id: str, *, key: str, reason: str | None = None, again: bool = False
    ) -> Done | Refused | Unknown:
        """Gives a hold's units back."""
        return self._change(hold_id, "release", _members(reason=reason), key, again)

    def return_units(
        self,
        hold_id: str,
        *,
        key: str,
        quantity: int | None = None,
        units: list[str] | None = None,
        restock: bool = True,
        lines: bool = False,
        again: bool = False,
    ) -> Done | Refused | Unknown:
        """Takes back sold units that have not shipped: `quantity`, the named `units`, or all.

        Without `restock` the units are written off. With `lines` a cart's lines come back too.
        """
        body = _members(quantity=quantity, units=units)
        # The defaults stay out of the request, because an older node knows neither member.
        if not _flag("restock", restock):
            body["restock"] = False
        if _flag("lines", lines):
            body["lines"] = True
        return self._change(hold_id, "return", body, key, again)

    def ship(self, hold_id: str, *, shipped: int | None = None) -> Done | Refused | Unknown:
        """Reports that sold units have left the shelf, for good. The call is safe to repeat.

        `shipped` is the hold's running total, and defaults to all its sold units.
        """
        body = _members(shipped=shipped)
        call = _Call("POST", f"/v1/holds/{_segment('hold_id', hold_id)}/ship", body)
        deadline = time.monotonic() + self._timeout
        attempt = self._sender(call, {"op": "ship", "hold": hold_id} | body)
        last, doubt = self._retry(attempt, deadline)
        return self._changed(call, last, doubt, deadline)

    def stock(self, items: Iterable[str]) -> dict[str, Stock]:
        """Reads the figures of any number of items, by name. Raises `HoldfastError`.

        Unknown items are left out. The figures are one node's, and may lag by a moment.
        """
        pages = [self.request("GET", f"/v1/stock?{query}") for query in _stock_queries(items)]
        return {row["item"]: Stock(**_known(Stock, row)) for it in pages for row in it["items"]}

    def count(
        self,
        row: Stock,
        on_hand: int,
        *,
        key: str,
        allowance: int | None = None,
        reason: str | None = None,
        again: bool = False,
    ) -> Counted | Refused | Unknown:
        """Reports the units on the shelf, including those that are held or sold but not shipped.

        Read `row` with `stock` before the units are counted: a later row can oversell.
        After `revision-mismatch`, read the row again and then count again.
        """
        body = {"on_hand": _integer("on_hand", on_hand)}
        body["shipped"] = _integer("row.shipped", _row(row).shipped)
        return self._adjust(row, body | _members(allowance=allowance, reason=reason), key, again)

    def set_allowance(
        self,
        row: Stock,
        allowance: int,
        *,
        key: str,
        reason: str | None = None,
        again: bool = False,
    ) -> Counted | Refused | Unknown:
        """Sells this many units beyond the shelf. A negative allowance is safety stock."""
        body = {"allowance": _integer("allowance", allowance)} | _members(reason=reason)
        return self._adjust(_row(row), body, key, again)

    def _adjust(self, row: Stock, body: Json, key: str, again: bool) -> Counted | Refused | Unknown:
        path = f"/v1/items/{_segment('row.item', row.item)}/adjustments"
        if_match = _entity_tag(_integer("row.revision", row.revision))
        call = _Call("POST", path, body, _check_header("key", key), if_match)
        early = _early_refusal(body)
        last, doubt = (
            (early, False) if early else self._call(call, time.monotonic() + self._timeout)
        )
        if last.kind == "ok":
            return Counted(**_known(Counted, last.body), replayed=last.replayed)
        # A revision never comes back.
        final = last.is_final() or last.slug == "revision-mismatch"
        return Unknown(key, last.detail) if (doubt or again) and not final else last.refusal()

    def holds_of(self, buyer: str, *, state: str | None = None) -> Iterator[Hold]:
        """Lists a buyer's holds on all items, fetching page after page. Raises `HoldfastError`."""
        return map(_hold, self.walk("holds", buyer=_text("buyer", buyer), **_members(state=state)))

    def availability(self, item: str, *, linearizable: bool = False) -> Json:
        """Reads an item's figures. Raises `HoldfastError`."""
        query = "?consistency=linearizable" if linearizable else ""
        return self.request("GET", f"/v1/items/{_segment('item', item)}/availability{query}")

    def walk(self, kind: Literal["items", "holds"], **parameters: str | int) -> Iterator[Json]:
        """Lists items or holds, fetching page after page. Raises `HoldfastError`."""
        query = {"limit": "1000"} | {
            name: _query_value(name, it) for name, it in parameters.items()
        }
        while True:
            encoded = "&".join(f"{quote(name)}={quote(it, safe='')}" for name, it in query.items())
            page = self.request("GET", f"/v1/{kind}?{encoded}")
            yield from page[kind]
            if not page.get("next_cursor"):
                return
            query["cursor"] = page["next_cursor"]

    def request(
        self,
        method: str,
        path: str,
        body: Json | None = None,
        *,
        key: str | None = None,
        if_match: int | str | None = None,
    ) -> Json:
        """Makes any other call. Raises `HoldfastError`.

        An unanswered change is repeated only if it has a key. `if_match` is a revision or an ETag.
        The `wait_ms` of a read of events is added to both timeouts.
        """
        return self.exchange(method, path, body, key=key, if_match=if_match).body

    def exchange(
        self,
        method: str,
        path: str,
        body: Json | None = None,
        *,
        key: str | None = None,
        if_match: int | str | None = None,
    ) -> Response:
        """Like `request`, and returns the status and the ETag too."""
        if not re.fullmatch("[A-Za-z]+", _text("method", method)):
            raise ValueError(_wrong("method", "like GET or POST", method))
        if not isinstance(body, dict | None):
            raise TypeError(_wrong("body", "a dict", body))
        call = _Call(
            method.upper(),
            _check_path(path),
            # Strict UTF-8 refuses a lone surrogate.
            json.loads(json.dumps(body, allow_nan=False, ensure_ascii=False).encode()),
            None if key is None else _check_header("key", key),
            None if if_match is None else _entity_tag(if_match),
        )
        last, doubt = self._call(call, time.monotonic() + self._timeout)
        if last.kind == "ok":
            return Response(last.status, last.body, last.etag, last.replayed)
        reason = "outcome-unknown" if doubt and call.method != "GET" else last.refusal().reason
        raise HoldfastError(reason, last.detail, last.body, last.retry_after_s)

    def close(self) -> None:
        """Closes the idle connections."""
        state = self._own_state()
        with state.lock:
            state.close_idle()

    def _own_state(self) -> _ProcessState:
        state = self._state
        # A fork from C, as in uWSGI, runs no handler of `os.register_at_fork`.
        if state.pid != os.getpid():
            state.abandon()
            state = self._state = _ProcessState(len(self._nodes))
        return state

    def _change(
        self, hold_id: str, verb: str, body: Json, key: str, again: bool
    ) -> Done | Refused | Unknown:
        path = f"/v1/holds/{_segment('hold_id', hold_id)}/{verb}"
        call = _Call("POST", path, body, _check_header("key", key))
        deadline = time.monotonic() + self._timeout
        early = _early_refusal(body)
        last, doubt = (early, False) if early else self._call(call, deadline)
        return self._changed(call, last, doubt or again, deadline, is_confirm=verb == "confirm")

    def _changed(
        self, call: _Call, last: _Attempt, doubt: bool, deadline: float, is_confirm: bool = False
    ) -> Done | Refused | Unknown:
        last = self._review_returned(last, deadline, has_lines=False, is_confirm=is_confirm)
        if last.kind == "ok":
            return Done(_hold(last.body), last.replayed)
        doubt = doubt or last.kind == "unanswered"
        # With `reacquire`, a copy that is still in transit can sell an expired hold.
        reacquires = call.body and call.body.get("reacquire")
        final = last.is_final() or (last.slug == "hold-expired" and not reacquires)
        return Unknown(call.key or "", last.detail) if doubt and not final else last.refusal()

    def _review_returned(
        self, last: _Attempt, deadline: float, has_lines: bool, is_confirm: bool = False
    ) -> _Attempt:
        """Corrects a `hold-released` for a cart whose lines may still be sold.

        A node can give that answer, with a hold that does not show that it is a cart.
        """
        hold = last.body.get("hold") or {}
        if last.slug != "hold-released" or hold.get("state") != "returned":
            return last
        whole = self._read_hold(hold, deadline)
        hold = whole or hold
        if not (has_lines or hold.get("line_count")):
            detail = "the hold was returned, but lines of it may be sold"
            return last if whole else _Attempt("unanswered", detail)
        if not _may_be_sold(hold):
            return last
        if is_confirm:
            return _Attempt("ok", body=hold, replayed=True)
        detail = "The cart is sold, although its own item was returned."
        problem = last.body | {"type": "/problems/hold-confirmed", "detail": detail}
        return _classify(409, problem, replayed=False)

    def _read_hold(self, hold: Json, deadline: float) -> Json | None:
        read, _ = self._call(_Call("GET", f"/v1/holds/{_segment('id', hold['id'])}"), deadline)
        return read.body if read.kind == "ok" else None

    def _call(self, call: _Call, deadline: float) -> tuple[_Attempt, bool]:
        poll = _LONG_POLL.fullmatch(call.path)
        if not poll:
            idempotent = call.method == "GET" or call.key is not None
            return self._retry(lambda until: self._send(call, until), deadline, idempotent)
        wait = int(poll[2]) / 1000
        wait_ends = time.monotonic() + wait

        def attempt(until: float) -> _Attempt:
            # A retry waits only for the rest of the time.
            left = max(wait_ends - time.monotonic(), 0)
            path = f"{poll[1]}{round(left * 1000)}{poll[3]}"
            return self._send(replace(call, path=path), until + left)

        return self._retry(attempt, deadline + wait)

    def _retry(
        self, attempt: Callable[[float], _Attempt], deadline: float, idempotent: bool = True
    ) -> tuple[_Attempt, bool]:
        """Returns the last attempt, and whether any attempt went unanswered."""
        last, doubt, pause = _Attempt("retry", "no time was left for an attempt"), False, 0.01
        nodes_left = len(self._nodes)
        while (now := time.monotonic()) + 0.002 < deadline:
            last = attempt(min(deadline, now + self._attempt_timeout))
            doubt = doubt or last.kind == "unanswered"
            if last.kind in ("ok", "refused") or (doubt and not idempotent):
                break
            wait = 0.5 if last.back_off else 0
            if last.retry_after_s and time.monotonic() + last.retry_after_s >= deadline:
                nodes_left -= 1
                if last.limits_every_node() or nodes_left == 0:
                    break
            elif last.retry_after_s and last.limits_every_node():
                wait = last.retry_after_s
            # The shared generator may have the same seed in every worker.
            wait += random.SystemRandom().uniform(0, pause)
            time.sleep(max(0, min(wait, deadline - time.monotonic())))
            pause = min(pause * 2, 0.5)
        return last, doubt

    def _sender(self, call: _Call, operation: Json | None) -> Callable[[float], _Attempt]:
        """Returns a function that makes one attempt. In a batch, the call is `operation`."""
        if operation is None or len(json.dumps(operation)) > _BATCHED_BYTES_MAX:
            return lambda until: self._send(call, until)
        return lambda until: self._submit(_Queued(operation, call, until))

    def _submit(self, own: _Queued) -> _Attempt:
        """Sends at once if there is room; otherwise the next sender takes all waiting callers."""
        state = self._own_state()
        batch: list[_Queued] = []
        with state.lock:
            state.queue.append(own)
            try:
                has_turn = state.lock.wait_for(
                    lambda: own.taken or state.in_flight < _BATCHES_IN_FLIGHT,
                    own.until - time.monotonic(),
                )
            finally:
                if not own.taken:
                    state.queue.remove(own)
            if not has_turn:
                return _Attempt("retry", "earlier requests are still unanswered")
            if own.taken:
                state.lock.wait_for(lambda: own.finished)
            else:
                batch = [own, *state.queue[: _BATCH_MAX - 1]]
                del state.queue[: _BATCH_MAX - 1]
                state.in_flight += 1
                for queued in batch:
                    queued.taken = True
                    queued.result = _Attempt("unanswered", "the batch was interrupted")
        if batch:
            try:
                for queued, result in zip(batch, self._send_batch(batch), strict=False):
                    queued.result = result
            finally:
                with state.lock:
                    state.in_flight -= 1
                    for queued in batch:
                        queued.finished = True
                    state.lock.notify_all()
        return own.result or self._send(own.call, own.until)

    def _send_batch(self, batch: list[_Queued]) -> Sequence[_Attempt | None]:
        """Returns `None` for each operation that its caller must send alone."""
        if len(batch) == 1:
            return [self._send(batch[0].call, batch[0].until)]
        call = _Call("POST", "/v1/holds:batch", {"operations": [p.operation for p in batch]})
        node, until = self._current, min(p.until for p in batch)
        whole = self._send(call, until)
        if whole.kind != "ok":
            # A body limit or a proxy's list of routes may let single calls pass.
            return [None if whole.kind == "refused" else whole] * len(batch)
        results = [
            _classify(r["status"], r.get("problem") or r.get("hold"), r.get("replayed", False))
            for r in whole.body.get("results", [])
        ]
        self._leave_if_failing(node, results)
        # Only the answer to a single call has `Retry-After`.
        return [None if it.slug == "too-many-requests" else it for it in results]

    def _send(self, call: _Call, until: float) -> _Attempt:
        left_ms = int((until - time.monotonic()) * 1000)
        headers = self._headers | {"holdfast-deadline-ms": str(min(max(left_ms, 1), 30_000))}
        if call.key is not None:
            headers["idempotency-key"] = call.key
        if call.if_match is not None:
            headers["if-match"] = call.if_match
        node = self._current
        attempt = self._transmit(node, call, headers, until)
        self._leave_if_failing(node, [attempt])
        return attempt

    def _leave_if_failing(self, node: int, attempts: Sequence[_Attempt]) -> None:
        if any(attempt.kind in ("retry", "unanswered") for attempt in attempts):
            with self._own_state().lock:
                if self._current == node:
                    self._current = (node + 1) % len(self._nodes)

    def _transmit(
        self, node: int, call: _Call, headers: Mapping[str, str], until: float
    ) -> _Attempt:
        url, state = self._nodes[node], self._own_state()
        data = None if call.body is None else json.dumps(call.body, separators=(",", ":")).encode()
        try:
            connection = state.reuse(node) or self._connect(url, until)
        except OSError as error:
            return _Attempt("retry", f"{url.netloc}: {error}")
        try:
            connection.sock.settimeout(max(until - time.monotonic(), 0) + _GRACE_SECONDS)
            connection.request(call.method, url.path + call.path, data, headers)
            response = connection.getresponse()
            text = response.read(_ANSWER_BYTES_MAX)
        except (OSError, http.client.HTTPException) as error:
            connection.close()
            return _Attempt("unanswered", f"{url.netloc}: {error}")
        if response.will_close or not response.isclosed():
            connection.close()
        else:
            with state.lock:
                state.idle[node].append((time.monotonic(), connection))
        try:
            body = json.loads(text)
        except ValueError:
            body = None
        replayed = response.getheader("idempotent-replayed") == "true"
        wait, etag = response.getheader("retry-after", ""), response.getheader("etag")
        body = body if isinstance(body, dict) else None
        return _classify(response.status, body, replayed, wait, etag)

    def _connect(self, url: SplitResult, until: float) -> http.client.HTTPConnection:
        timeout = min(max(until - time.monotonic(), 0.001), 1.0)
        connection = (
            http.client.HTTPSConnection(url.netloc, timeout=timeout, context=self._tls)
            if self._tls
            else http.client.HTTPConnection(url.netloc, timeout=timeout)
        )
        connection.connect()
        return connection
