"""A client for Holdfast in one file. Needs Python 3.10 and only its standard library.

A shop needs five calls of `Client`: `place_order`, `checkout`, `ship`, `change` and
`return_units`. `checkout` places an order, takes its payment and sells it.

Every retry repeats the same idempotency key. A timeout is never reported as a refusal:
after an unanswered attempt, a placement voids its key before it says no.

`_BaseClient` has every call and rule, as coroutines that do no I/O themselves. `Client` runs them
on blocking sockets, without an event loop. `holdfast.aio`, in the package, runs them on asyncio.
"""

from __future__ import annotations

import base64
import copy
import functools
import http.client
import inspect
import io
import json
import logging
import math
import os
import random
import re
import reprlib
import socket
import ssl
import string
import threading
import time
import uuid
import weakref
from abc import ABC, abstractmethod
from collections import Counter, deque
from collections.abc import (
    AsyncIterator,
    Awaitable,
    Callable,
    Iterable,
    Iterator,
    Mapping,
    Sequence,
)
from contextlib import AbstractAsyncContextManager, contextmanager, nullcontext, suppress
from dataclasses import asdict, dataclass, field, fields, replace
from datetime import date, datetime
from itertools import islice
from typing import (
    Any,
    Concatenate,
    Generic,
    Literal,
    ParamSpec,
    TypedDict,
    TypeGuard,
    TypeVar,
    cast,
)
from urllib.parse import SplitResult, quote, unquote, urlsplit

__all__ = [
    "Adjusted",
    "AdjustedItem",
    "AdjustedTogether",
    "Adjustment",
    "BundlePart",
    "Cancellation",
    "Client",
    "Counted",
    "Delta",
    "Done",
    "DrawSource",
    "Event",
    "EventPage",
    "Events",
    "Held",
    "Hold",
    "HoldRules",
    "HoldfastError",
    "Item",
    "ItemDefinition",
    "ItemSale",
    "Json",
    "Movement",
    "MovementPage",
    "NotSold",
    "OrderBook",
    "Pending",
    "Purchase",
    "Refused",
    "Region",
    "Response",
    "Row",
    "SaleWindow",
    "SalesReportRow",
    "Section",
    "SectionDefinition",
    "Sold",
    "Stock",
    "StockCause",
    "StockChange",
    "Tenant",
    "TenantLimits",
    "Undeliverable",
    "UnitState",
    "Unknown",
    "Waiting",
    "WaitingList",
]

__version__ = "0.2.0"

Json = dict[str, Any]
UnitState = Literal["free", "held", "sold", "blocked"]
_P = ParamSpec("_P")
_T = TypeVar("_T")
# The items or the hold that a call names. A pause can stall all calls with the same subject.
_Subject = frozenset[str]
# An urgent call continues a purchase. Each lane has its own batches, slots and turns to dial, so
# that a confirm never waits behind new placements.
_Lane = Literal["urgent", "ordinary"]
_LANES: Sequence[_Lane] = ("urgent", "ordinary")

_BATCH_MAX = 500
_BATCHES_IN_FLIGHT = 2
# A batch ends with its earliest call. So a call stays out if it has less than this share of the
# others' time: in a rush, some retry would otherwise make every batch time out.
_TIMELY_SHARE = 0.75
# The most batches of stalled urgent calls in flight. Each hold stalls by itself, so one short pause
# would otherwise turn all confirms into single requests.
_URGENT_APART_MAX = 8
# A batch that is unanswered for this long may be stalled, so other subjects stop waiting for it.
_LINGER_SECONDS = 0.05
# A node answers a batch only with its slowest operation, so a batch of several subjects gets a
# short deadline. The least one exceeds a bucket's default wait for stock.
_MIXED_SECONDS_MIN = 0.3
# Both times grow by this for each subject of the batch. A full batch has the default attempt.
_SECONDS_PER_SUBJECT = 0.004
# On a slow cluster, the deadline grows by this multiple of the latency of recent changes.
_LATENCY_FACTOR = 4
# The least of this many counts, because a paused shard also slows some changes that succeed.
_LATENCIES_KEPT = 16
# A subject stays stalled for this long. It exceeds a default attempt and its backoff.
_STALL_SECONDS = 5.0
# One more stalled subject clears the table.
_STALLS_MAX = 4_096
_STALL_TYPES = ("/problems/item-paused", "/problems/deadline-passed", "/problems/outcome-unknown")
# A larger operation travels alone, so that it cannot push a batch over a node's body limit.
_BATCHED_BYTES_MAX = 2_000
_INTEGER_MAX = 2**53 - 1
# Sockets and locks refuse an infinite timeout.
_ATTEMPT_SECONDS_MAX = 86_400.0
_ANSWER_BYTES_MAX = 16 << 20
_STOCK_ITEMS_MAX = 100
_LOGGED_SALES_MAX = 5
# Many proxies refuse a request line above 8 KiB.
_QUERY_BYTES_MAX = 7_000
_IDLE_SECONDS = 30.0
_CONNECT_SECONDS_MAX = 1.0
# The most connections that one lane is opening to one node. A TLS handshake costs a node as much
# as eight requests, and a slow node finds every connection busy.
_DIALS_MAX = 4
# The most idle connections to one node that are left to urgent calls. Each costs one more dial.
_RESERVE_MAX = 4
# The longest wait for a turn to dial. It leaves a default attempt the time for the dial itself.
_DIAL_WAIT_SECONDS_MAX = 0.8
_CROWDED = "earlier connections to this node are still being opened"
# The tokens of a full retry budget: four calls can retry at full pace through a whole timeout.
_TOKENS_MAX = 100.0
_TOKENS_PER_SECOND = 10.0
# As in gRPC, a busy client may repeat a tenth of its calls.
_TOKENS_PER_VERDICT = 0.1
# The least pause of a retry without a token. It is the `Retry-After` of an overloaded node.
_SLOWED_PAUSE_SECONDS = 1.0
# That pause shrinks to this as the call's end nears. It is the mean pause of a long outage.
_LAST_PAUSE_SECONDS = 0.25
# The least pause after a reset, a timeout or a failed dial.
_SILENT_PAUSE_SECONDS = 0.05
# The pause before the repeat of a change that has answered 202.
_REPEAT_PAUSE_SECONDS = 0.05
# An attempt waits this share of its time before a probe, and the probe as long for its answer.
_PATIENCE_SHARE = 0.3
# A waiting attempt checks this often whether its node has vanished.
_WATCH_SECONDS = 0.1
# A silent failure after this time counts as a timeout. A quicker one is cheap to meet again.
_TIMEOUT_SECONDS_MIN = 0.5
# The rotation skips a node for this long after a timeout. It exceeds a default attempt.
_SUSPECT_SECONDS = 3.0
# The longest that a wait delays a signal handler: see `_slices`.
_SLICE_SECONDS = 0.1
# Many proxies end a request after 30 seconds of silence.
_FOLLOW_WAIT_MS = 20_000
_RESTORED = "holdfast --sales"
_UNIT_STATES: Sequence[UnitState] = ("free", "held", "sold", "blocked")
# The node answers by the deadline; the answer then needs time to arrive.
_GRACE_SECONDS = 0.05
_KEY_IS_USED = ("key-voided", "idempotency-key-reused")
# These refusals hold for every copy of a request, including one that is still in transit.
_FINAL = {*_KEY_IS_USED, "hold-confirmed", "hold-released", "hold-shipped", "paid-twice"}
# So does `not-replaceable`, except for a hold that can still get its units or be sold.
_MAY_BECOME_REPLACEABLE = ("waiting", "not-sold")
# These statuses judge the request itself, unlike those of an outage, a pause, a limit or a token.
_LASTING = (404, 409, 410, 413, 422)
_ENDED = ("hold-expired", "hold-released", "hold-returned")
_PAY_WITHIN_MS_MAX = 60 * 86_400_000
_FOREIGN = "the answer is not from Holdfast's API; check the URL and any gateway"
_UNFINISHED = "the change has begun, but is not complete"
_BEFORE_ALL_SALES = "1970-01-01T00:00:00Z"
_FLAG_DEFAULTS = {
    "restock": True,
    "lines": False,
    "after_shipment": False,
    "only_free": False,
    "protect": False,
    "have_left": False,
}
_LINE_MEMBER = re.compile(
    "item|quantity|units|category|section|row|adjacent|region|reference|buyer"
)
_HOLDS_BATCH = "/v1/holds:batch"
_STOCK_BATCH = "/v1/adjustments:batch"
_SUBJECT_IN_PATH = re.compile("/v1/(?:items|holds)/([^/?]+)")
# The calls under these paths concern a hold, an order or a key that exists already.
_URGENT_PATHS = ("/v1/holds/", "/v1/orders/", "/v1/receipts/")
# A `POST` to these paths may be a new placement.
_PLACEMENT_PATH = re.compile("/v1/(orders|items/[^/]+/holds|holds:batch)")
# Each name is a member that a node has in every success of these routes, here without /v1/.
_MARKS = {
    "extends_left": re.compile("POST (orders|sales|items/[^/]+/(holds|sales))|(GET|POST) holds/.+"),
    "item": re.compile(
        "[A-Z]+ items/[^/]+|POST items/[^/]+/(adjustments|pause|resume|close|cancel)"
    ),
    "state": re.compile("(GET|POST) receipts/.+"),
    "items": re.compile("GET (items|stock|sales-report)|POST adjustments"),
    "holds": re.compile("GET holds"),
    "orders": re.compile("GET orders"),
    "events": re.compile("GET events"),
    "hold": re.compile("(GET|PUT) order-book"),
    "available": re.compile("GET items/[^/]+/availability"),
    "adjustments": re.compile("GET items/[^/]+/adjustments"),
    "movements": re.compile("GET items/[^/]+/movements"),
    "sections": re.compile("GET items/[^/]+/(sections|units)"),
    "rows": re.compile("(GET|PUT) items/[^/]+/sections/.+"),
    "sales": re.compile("GET items/[^/]+/sales|POST items/[^/]+/returns"),
    "tenants": re.compile("GET /admin/v1/tenants"),
    "pending_nodes": re.compile("DELETE /admin/v1/tenants/[^/]+|POST /admin/v1/tenants/[^/]+/free"),
}
_LONG_POLL = re.compile(r"(/v1/events\?(?:.*&)?wait_ms=)([0-9]{1,5})(&.*|)")


@dataclass(frozen=True)
class Undeliverable:
    """Paid units of an order whose item was deleted before they shipped."""

    item: str
    quantity: int


@dataclass(frozen=True)
class Cancellation:
    """The cancelled item that has ended an unpaid hold or order.

    `line` is the index of the requested line that has the item, or a bundle with it.
    """

    item: str
    line: int | None = None


@dataclass(frozen=True)
class Hold:
    """Units set aside for a buyer. Times are RFC 3339 text.

    `state` and `sold` describe the hold's own item: a `returned` cart may still have sold `lines`.
    `shipped` never falls, so `sold + came_back - shipped` units are left to ship.
    An `order` has no item and no units of its own, only `lines`.
    `pay_by` ends the time that its checkout has given for the payment.
    `renews` is the id that a renewed order had when it expired.
    An order counts its `changes`, and a line has the number of the `change` that added it.
    In the `lines` of a paid order, `to_ship` is the units to send now.
    `kept_units` marks a line of which the return of the whole order or cart left units out.

    In an order's `lines`, `billable` is the units that the buyer pays for now: 0 for a bundle's
    part, and including units that an exchange passed on. It is `None` if the node cannot tell.
    In the lists of orders and of unshipped holds, `short` is a line's units to ship that the shelf
    does not cover, and 1 for an order that must wait.
    `missing_lines` counts the lines that `lines` omits: they are forgotten, or of a deleted item.
    The return of a whole order has a `warning` if it may not have done what the caller meant.

    A released hold has `cancelled` if `Client.cancel_item` has ended it.
    `returned_in_bulk` is the units that `Client.return_sales` has taken back.
    `Client.list_paid_orders` sets `sold_at`, which is the time of the placement if `undated`.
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
    came_back: int = 0
    replaced_by: str | None = None
    lines_not_shipped: bool = False
    order: bool = False
    pay_by: str | None = None
    pay_in_ms: int | None = None
    renews: str | None = None
    gathering: bool = False
    kept_units: bool = False
    changes: int = 0
    change: int | None = None
    ships: bool = True
    to_ship: int | None = None
    unit_count: int | None = None
    billable: int | None = None
    short: int = 0
    missing_lines: int = 0
    undeliverable: list[Undeliverable] = field(default_factory=list, hash=False)
    warning: str | None = None
    cancelled: Cancellation | None = None
    returned_in_bulk: int = 0
    sold_at: str | None = None
    undated: bool = False


@dataclass(frozen=True)
class Stock:
    """An item's figures. Read them before a stock-take, and pass them to `Client.count` after it.

    `on_hand`, `allowance` and `short` are `None` until the item's first count or allowance.
    An item with a deficit has `short` in any case.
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
    in_transit: int = 0
    earmarked: int = 0
    named_units: bool = False
    on_request: int | None = None
    waiting: int | None = None
    waiting_holds: int | None = None
    paused_reason: str | None = None
    # These two move while the figures stand still.
    mark: int | None = field(default=None, compare=False)
    as_of: str | None = field(default=None, compare=False)


class HoldRules(TypedDict, total=False):
    """The lifetimes of an item's holds. Of these, only `max_lifetime_ms` limits an order."""

    ttl_ms: int
    max_ttl_ms: int
    max_lifetime_ms: int
    max_extends: int


class OrderBook(TypedDict, total=False):
    """The rules for all orders of a tenant."""

    hold: HoldRules
    sold_retention_ms: int
    # How long an order may keep its units while its payment is open. 0 removes the rule.
    hold_for_payment_ms: int


class Purchase(TypedDict, total=False):
    """The arguments of `place_order`, or with `item`, those of `place` or `place_or_wait`."""

    buyer: str
    lines: list[Json]
    reference: str | None
    ttl_ms: int | None
    replaces: str | None
    item: str
    quantity: int
    region: str
    units: list[str]
    category: str
    section: str
    row: str
    adjacent: bool
    wait_ms: int


class SaleWindow(TypedDict, total=False):
    """The period in which holds can be placed, in RFC 3339."""

    opens_at: str
    closes_at: str


class WaitingList(TypedDict, total=False):
    """How many holds may wait for an item's units, and how long. `{}` has the defaults."""

    max: int
    longest_ms: int


class DrawSource(TypedDict):
    """Names the public random value that will order an item's buyers."""

    source: str


# Python 3.10 lacks `Required`, so each required member has a base class.
class _WithItem(TypedDict):
    item: str


class BundlePart(_WithItem, total=False):
    """An item of which each unit of a bundle takes `quantity` units, or one."""

    quantity: int


class _WithDelta(_WithItem):
    delta: int


class Delta(_WithDelta, total=False):
    """One change of `Client.adjust_together`. For a removal, `only_free` defaults to true.

    Added units may have a `region`. With `protect`, its floor rises over them.
    """

    only_free: bool
    region: str
    protect: bool


class _WithQuota(TypedDict):
    quota: int


class Region(_WithQuota, total=False):
    """A region's share of an item."""

    floor: int
    buckets: int


class _WithKey(TypedDict):
    key: str


class StockChange(_WithKey, total=False):
    """One change of `Client.adjust_many`.

    It has `item` and `delta`, or a `row` with `on_hand`, `allowance` or `set_total`.
    """

    item: str
    delta: int
    only_free: bool
    region: str
    protect: bool
    row: Stock
    on_hand: int
    allowance: int
    set_total: int
    reason: str


class ItemDefinition(TypedDict, total=False):
    """An item's rules. A new item needs `total`; later it must be absent or unchanged."""

    total: int
    limit_per_buyer: int | None
    buyer_required: bool
    hold: HoldRules | None
    sale: SaleWindow | None
    waiting: WaitingList | None
    draw: DrawSource
    includes: list[BundlePart]
    # Lets `includes` change while bundles are held or sold, which keep their old parts.
    sold_keep_parts: bool
    buckets: int
    regions: dict[str, Region]
    metadata: dict[str, str]
    # Unlike the other rules, these are kept when they are absent. 0 removes a time.
    sold_retention_ms: int
    # How long a sale counts against `limit_per_buyer`; by default until the item is closed.
    limit_period_ms: int
    # Gives a buyer `limit_per_buyer` in each region.
    limit_per_region: bool
    ships: bool
    # True by default for a shop's regions. False gives them leaders on other shards.
    local_regions: bool


@dataclass(frozen=True)
class Item:
    """An item's definition and state. `Stock` has its figures."""

    item: str
    number: int
    state: Literal["open", "paused", "closed"]
    total: int
    revision: int
    created_at: str
    default_region: str
    hold: HoldRules = field(hash=False)
    regions: dict[str, Region] = field(hash=False)
    layout: Json = field(hash=False)
    metadata: dict[str, str] = field(hash=False)
    limit_per_buyer: int | None = None
    buyer_required: bool = False
    sale: SaleWindow | None = field(default=None, hash=False)
    waiting: WaitingList | None = field(default=None, hash=False)
    draw: DrawSource | None = field(default=None, hash=False)
    includes: list[BundlePart] | None = field(default=None, hash=False)
    paused_reason: str | None = None
    sold_retention_ms: int | None = None
    ships: bool = True
    # Only the answer to a change has the figures of a shelf.
    on_hand: int | None = field(default=None, compare=False)
    allowance: int | None = field(default=None, compare=False)
    shipped: int | None = field(default=None, compare=False)
    short: int | None = field(default=None, compare=False)
    # True once bucket 0 takes all new holds of a spread item.
    collapsed: bool = False
    # True if all regions are kept on the item's home shard.
    local_regions: bool = False
    limit_period_ms: int | None = None
    limit_per_region: bool = False
    # True if the item is closed because its sale was called off.
    cancelled: bool = False


@dataclass(frozen=True)
class ItemSale:
    """The units of one item that the hold, line or bundle's part `id` has sold.

    `quantity` units were paid for. Of these, `sold` are sold now, and `Client.return_sales` has
    taken back `returned_in_bulk` so far.
    `included` marks a part of a bundle, such as one date of a season ticket.
    `sold_at` is the time of the placement if the sale is `undated`.
    A line or a part has the id and the `reference` of its `order`.
    """

    id: str
    sold_at: str
    undated: bool
    included: bool
    quantity: int
    sold: int
    shipped: int
    returned_in_bulk: int
    order: str | None = None
    reference: str | None = None
    buyer: str | None = None


@dataclass(frozen=True)
class SalesReportRow:
    """The units of an item that were `sold` on some days.

    Of these, `returned` have come back since, and `undated` count at their placement.
    """

    item: str
    sold: int
    returned: int
    undated: int


class TenantLimits(TypedDict):
    """A tenant's limits. `None` means no limit."""

    calls_per_second: int | None
    buyer_attempts_per_minute: int | None
    holds: int | None
    hide_positions: bool


@dataclass(frozen=True)
class Tenant:
    """A tenant, with the number of its `items` and the units that are held, sold and to ship."""

    tenant: str
    state: Literal["open", "deleting", "deleted"]
    items: int
    held: int
    sold: int
    to_ship: int
    limits: TenantLimits = field(hash=False)
    # In a shop, the holds that one shard remembers.
    holds_max: int | None = None


class Row(TypedDict, total=False):
    """Units side by side. Give either `names`, or the first and last of the `numbers`."""

    row: str
    numbers: list[int]
    step: int
    names: list[str]
    category: str
    rank: int
    focus: int | str
    label: str
    on_request: bool


class _WithRows(TypedDict):
    section: str
    rows: list[Row]


class SectionDefinition(_WithRows, total=False):
    """A section's name, rows and rules. `blocked` names units without the section: `B.1`."""

    category: str
    blocked: list[str]
    resale: bool
    on_request: bool


@dataclass(frozen=True)
class Section:
    """A stored section, which has `units` named units."""

    section: str
    rows: list[Row] = field(hash=False)
    units: int
    revision: int
    category: str | None = None
    blocked: list[str] | None = field(default=None, hash=False)
    resale: bool = True
    on_request: bool = False


@dataclass(frozen=True)
class Adjustment:
    """A past change of an item's total: by `delta`, to `set_total`, or by a count."""

    at: str
    reason: str
    delta: int | None = None
    set_total: int | None = None
    region: str | None = None
    on_hand: int | None = None
    shipped: int | None = None
    allowance: int | None = None


@dataclass(frozen=True, kw_only=True)
class StockCause:
    """A change of stock, such as a `sale` or a `count`. `units` is negative if units go."""

    cause: str
    detail: str | None = None
    units: int | None = None
    reason: str | None = None


@dataclass(frozen=True, kw_only=True)
class Movement(StockCause):
    """A change of a bucket's stock, with the bucket's figures after the whole log entry."""

    at: str
    region: str
    bucket: int
    after_shipment: bool = False
    hold: str | None = None
    buyer: str | None = None
    reference: str | None = None
    replaces: str | None = None
    available: int | None = None
    held: int | None = None
    sold: int | None = None
    shipped: int | None = None
    on_hand: int | None = None
    allowance: int | None = None
    short: int | None = None


@dataclass(frozen=True)
class MovementPage:
    """Movements, perhaps none. The last page has `since` and `complete` instead of `next_cursor`.

    No movement after `since` is missing. A `complete` list reaches back to the item's creation.
    """

    movements: list[Movement] = field(hash=False)
    next_cursor: str | None = None
    since: str | None = None
    complete: bool | None = None


@dataclass(frozen=True)
class Event:
    """One change of the item or order `subject`. A `hold.*` event has its `data` as `hold` too.

    An event can arrive twice: apply it only if (`revision`, `step`) exceeds the row's last pair.
    """

    id: str
    type: str
    subject: str
    time: str
    data: Json = field(hash=False)
    revision: int
    step: int
    hold: Hold | None = None
    # In `hold.returned`: the units that came back with this event, and the return's options.
    returned: int | None = None
    after_shipment: bool | None = None
    restock: bool | None = None
    # In `hold.shipped`: the units that left with this event.
    parcel: int | None = None
    # In `stock.changed`: the changes other than by holds.
    adjustments: list[StockCause] = field(default_factory=list, hash=False)
    # Names the cluster, within which `id` is unique.
    source: str = ""
    specversion: str = "1.0"
    # Only in the feed of all tenants.
    tenant: str | None = None


@dataclass(frozen=True)
class EventPage:
    """Events, perhaps none, and the cursor after them. `more` is false at the newest change."""

    events: list[Event] = field(hash=False)
    next: str
    more: bool


@dataclass(frozen=True)
class Adjusted:
    """The total was changed. `replayed` is true if an earlier attempt changed it."""

    item: str
    total: int
    revision: int
    replayed: bool


@dataclass(frozen=True)
class AdjustedItem:
    """An item's figures after a joint adjustment.

    `parts_unchanged` names the parts of a bundle, which do not follow its change.
    """

    item: str
    total: int
    available: int
    revision: int
    parts_unchanged: list[str] | None = field(default=None, hash=False)


@dataclass(frozen=True)
class AdjustedTogether:
    """All totals were changed. `items` are in the order of the changes."""

    items: list[AdjustedItem] = field(hash=False)
    replayed: bool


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

    A hold that is `sold`, or a cart or exchanged sale that is `returned`, has been confirmed.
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

    `Client.change` needs only the key. After `Client.ship`, which needs neither, `key` is empty.
    """

    key: str
    detail: str


@dataclass(frozen=True)
class Sold:
    """The checkout has sold. Keep the payment, and store this `hold.id`: a renewal changes it."""

    hold: Hold


@dataclass(frozen=True)
class NotSold:
    """The checkout has ended unsold. `reason` is `declined`, `overdue`, or that of a refusal."""

    reason: str
    detail: str
    problem: Json = field(default_factory=dict)


@dataclass(frozen=True)
class Pending:
    """The checkout has no result yet. Repeat it later, and refund nothing meanwhile.

    `reason` is `payment`, `waiting`, `outcome-unknown`, or that of a refusal. A payment with a
    deadline has two times: its units are held until `expires_at`, and it is awaited until `pay_by`.
    """

    reason: str
    detail: str
    expires_at: str | None = None
    pay_by: str | None = None


@dataclass(frozen=True)
class Response:
    """A successful answer. Pass its `etag` as `if_match` to change only what was read."""

    status: int
    body: Json
    etag: str | None
    replayed: bool


class HoldfastError(Exception):
    """A read, a change of an item or a `request` failed.

    `reason` is a slug, `unavailable` or `outcome-unknown`. It is like `http-404` if the answer to a
    read is not Holdfast's.
    """

    def __init__(
        self, reason: str, detail: str, problem: Json, retry_after_s: int | None = None
    ) -> None:
        super().__init__(f"{reason}: {detail}")
        self.reason = reason
        self.problem = problem
        self.retry_after_s = retry_after_s


@dataclass(frozen=True)
class _Attempt:
    """The result of one attempt. `retry` means that nothing was taken, unless `is_foreign`."""

    kind: Literal["ok", "refused", "retry", "unanswered"]
    detail: str = ""
    body: Json = field(default_factory=dict)
    slug: str = ""
    replayed: bool = False
    back_off: bool = False
    status: int = 0
    etag: str | None = None
    retry_after_s: int | None = None
    # The index of the node that was tried; `None` if the request never left the queue.
    node: int | None = None
    # The answer may be that of a gateway, which may have passed the request on.
    is_foreign: bool = False
    # The time between the request and its answer.
    seconds: float = 0.0
    # No answer came: the dial failed, the connection broke, or the time ran out.
    is_silent: bool = False

    def refusal(self) -> Refused:
        return Refused(self.slug or "unavailable", self.detail, self.body, self.retry_after_s)

    def is_final(self) -> bool:
        """Returns whether the refusal also holds for a copy that is still in transit."""
        if self.slug == "not-replaceable":
            return self.body.get("reason") not in _MAY_BECOME_REPLACEABLE
        return self.slug in _FINAL or self.body.get("final") is True

    def ends_key(self) -> bool:
        """Returns whether the cluster's record of the key keeps every copy from acting."""
        return self.slug in _KEY_IS_USED or self.body.get("final") is True

    def lacks_token(self) -> bool:
        """Returns whether a node lacks the token. One that has lost its disk lacks every token."""
        return self.slug == "unauthenticated" and self.body.get("reason") == "unknown"

    def is_stalled(self) -> bool:
        """Returns whether the node has answered that a shard did not decide the call."""
        return self.kind in ("retry", "unanswered") and self.body.get("type") in _STALL_TYPES

    def is_failure(self) -> bool:
        """Returns whether the next attempt should go to another node."""
        return self.kind in ("retry", "unanswered") or self.lacks_token()

    def is_decided(self) -> bool:
        """Returns whether the answer shows that the node has reached the call's shards."""
        return self.kind == "ok" or self.body.get("status") == 409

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
    # The call finds out what an earlier request did.
    resolves_doubt: bool = False
    # The time until which the node may hold its answer back.
    wait_ends: float | None = None
    # The subject, if the path does not name all of it.
    names: _Subject = frozenset()
    # The deadline for the node in seconds, if it is less than the attempt's time.
    answer_within: float = math.inf
    # The call is urgent although its path does not say so, like the placement of a paid purchase.
    is_marked_urgent: bool = False
    # The change may be repeated although it has no key.
    is_repeatable: bool = False

    def is_urgent(self) -> bool:
        """Returns whether the call continues a purchase. Its retries need no token."""
        reacquires = self.body is not None and self.body.get("reacquire") is True
        return self.is_marked_urgent or reacquires or self.path.startswith(_URGENT_PATHS)

    def lane(self) -> _Lane:
        return "urgent" if self.is_urgent() else "ordinary"

    def may_place(self) -> bool:
        return self.method == "POST" and _PLACEMENT_PATH.fullmatch(self.path) is not None

    def subject(self) -> _Subject:
        """Returns the items or the hold that the call concerns. Empty if that is not known."""
        if self.names:
            return self.names
        found = _SUBJECT_IN_PATH.match(self.path)
        return frozenset([unquote(found[1])] if found else [])

    def data(self) -> bytes | None:
        return None if self.body is None else json.dumps(self.body, separators=(",", ":")).encode()

    def made_final(self) -> _Call:
        """Returns the call with `final`, which makes the cluster remember a no under its key."""
        return replace(self, body=(self.body or {}) | {"final": True})


@dataclass(frozen=True)
class _Placement:
    """One checked placement. `scope` says where its key is kept, and is the body of its void."""

    key: str
    scope: Json
    terms: Json
    is_paid: bool = False

    def items(self) -> _Subject:
        """Returns every item from which the placement may take units."""
        names = set()
        for part in [self.scope, *self.terms.get("lines", ())]:
            if "item" in part:
                names.add(part["item"])
            names.update(part.get("from", ()))
        return frozenset(names)

    def void(self) -> _Call:
        path = f"/v1/receipts/{_segment('key', self.key)}/void"
        return _Call("POST", path, self.scope, self.key, resolves_doubt=True, names=self.items())


@dataclass(frozen=True)
class _StockCall:
    """One checked adjustment or count."""

    item: str
    body: Json
    key: str
    revision: int | None = None

    def alone(self) -> _Call:
        path = f"{_item_path(self.item)}/adjustments"
        if_match = None if self.revision is None else _entity_tag(self.revision)
        return _Call("POST", path, self.body, _check_header("key", self.key), if_match)

    def in_batch(self) -> Json:
        condition = {} if self.revision is None else {"revision": self.revision}
        return {"item": self.item, "key": self.key} | condition | self.body

    def result(self, kind: type[_T], last: _Attempt, doubt: bool) -> _T | Refused | Unknown:
        if last.kind == "ok":
            return _typed(kind, last.body, replayed=last.replayed)
        # A revision never comes back.
        final = last.is_final() or last.slug == "revision-mismatch"
        return Unknown(self.key, last.detail) if doubt and not final else last.refusal()


@dataclass(frozen=True)
class _Turn:
    """The times and the rank of one attempt."""

    # The end of the call.
    deadline: float
    # A request that is still queued at this time is not sent: its answer might come too late.
    send_by: float
    # The attempt settles an earlier one, and so goes before the new calls of its lane.
    goes_first: bool
    # The nodes that cannot serve the call.
    avoid: frozenset[int] = frozenset()
    # The call may be sent again after an unanswered attempt.
    is_repeatable: bool = True


# Makes one attempt.
_Sender = Callable[[_Turn], Awaitable[_Attempt]]
_UNSENT = _Attempt("retry", "not sent: earlier requests of this client are still unanswered")
# An overloaded node accepts few connections, so a probe may borrow a reserved one.
_PROBE = _Call("GET", "/livez", is_marked_urgent=True)
_VANISHED = "the node does not answer a probe"


class _RetryBudget:
    """The tokens for retries, which bound the load that a client adds to a failing cluster.

    A retry without a token is slowed down, where gRPC would give up. The client cannot tell an
    overload from a failover, and a call that gave up early would lose a sale that a later attempt
    makes. For the same reason time refills the budget too: a quiet shop earns few tokens.
    Threads share the budget without a lock: a lost update only changes the length of a pause.
    """

    def __init__(self) -> None:
        self._tokens = _TOKENS_MAX
        self._refilled_at = time.monotonic()

    def earn(self) -> None:
        self._tokens = min(self._tokens + _TOKENS_PER_VERDICT, _TOKENS_MAX)

    def take(self, reserve: float = 0) -> bool:
        """Takes a token, unless fewer than `reserve` would be left."""
        now = time.monotonic()
        refill = max(now - self._refilled_at, 0) * _TOKENS_PER_SECOND
        self._refilled_at = now
        tokens = min(self._tokens + refill, _TOKENS_MAX)
        has_token = tokens - 1 >= reserve
        self._tokens = tokens - 1 if has_token else tokens
        return has_token

    def take_spare(self) -> bool:
        """Takes a token for work that only saves time. Half of the budget is kept for retries."""
        return self.take(_TOKENS_MAX / 2)


class _Reserve:
    """The number of idle connections to each node that only urgent calls may take.

    An overloaded node closes the connection of each placement that it sheds, and accepts few new
    ones. The size is the most purchases that have been under way at one time, up to `_RESERVE_MAX`.
    A client with one call at a time therefore needs two connections, and one that never buys, one.
    Threads share the reserve without a lock: a later attempt repairs a lost update of the size.
    """

    def __init__(self) -> None:
        self.size = 0
        self._attempts: set[object] = set()

    @contextmanager
    def counting(self, call: _Call) -> Iterator[None]:
        """Counts an attempt while it is under way, if it is part of a purchase."""
        attempt = object()
        if self.size < _RESERVE_MAX and (call.may_place() or call.is_urgent()):
            self._attempts.add(attempt)
            self.size = min(max(self.size, len(self._attempts)), _RESERVE_MAX)
        try:
            yield
        finally:
            self._attempts.discard(attempt)


class _Pool(ABC, Generic[_T]):
    """The idle connections to one node, and its dials. It neither waits nor takes a lock."""

    def __init__(self, reserve: _Reserve) -> None:
        self._reserve = reserve
        # Each connection, after the time since which it is idle. The oldest comes first.
        self.idle: list[tuple[float, _T]] = []
        # The connections that urgent calls have taken from `idle`.
        self._lent: set[_T] = set()
        self._dials = dict.fromkeys(_LANES, 0)
        self._dial_failed_at = -math.inf

    @abstractmethod
    def _is_open(self, connection: _T) -> bool: ...

    @abstractmethod
    def _close(self, connection: _T) -> None: ...

    @abstractmethod
    def wake_next(self, lane: _Lane) -> None:
        """Wakes the lane's first request that waits for a connection or for a turn to dial."""

    def has_idle(self, lane: _Lane) -> bool:
        return len(self.idle) > self._withheld_from(lane)

    def serves_urgent_calls(self) -> bool:
        """Returns whether an urgent call finds a connection now, or when another has ended."""
        return bool(self.idle or self._lent)

    def reuse(self, lane: _Lane) -> _T | None:
        """Takes an idle connection. The newest ones are reserved, so the reserve stays fresh."""
        while len(self.idle) > (withheld := self._withheld_from(lane)):
            since, connection = self.idle.pop(-1 - withheld)
            if time.monotonic() - since < _IDLE_SECONDS and self._is_open(connection):
                if lane == "urgent":
                    self._lent.add(connection)
                return connection
            self._close(connection)
        return None

    def may_dial(self, lane: _Lane) -> bool:
        """Returns whether the lane has a turn to dial.

        While dials fail, an urgent call is served sooner by the connection of another one.
        """
        is_failing = time.monotonic() - self._dial_failed_at < _SUSPECT_SECONDS
        if lane == "urgent" and self._lent and is_failing:
            return False
        return self._dials[lane] < _DIALS_MAX

    def begin_dial(self, lane: _Lane) -> None:
        self._dials[lane] += 1

    def end_dial(self, lane: _Lane, has_connected: bool) -> None:
        self._dials[lane] -= 1
        self._dial_failed_at = -math.inf if has_connected else time.monotonic()
        self.wake_next(lane)

    def give_back(self, connection: _T, is_reusable: bool) -> None:
        self._lent.discard(connection)
        if is_reusable:
            self.idle.append((time.monotonic(), connection))
        else:
            self._close(connection)
        # An urgent call may have waited for this connection, and must now take it or dial.
        self.wake_next("urgent")
        if self.has_idle("ordinary"):
            self.wake_next("ordinary")

    def close_idle(self, lane: _Lane = "urgent") -> None:
        """Closes the idle connections that the lane may take, by default all."""
        while self.has_idle(lane):
            _, connection = self.idle.pop(0)
            self._close(connection)

    def _withheld_from(self, lane: _Lane) -> int:
        return 0 if lane == "urgent" else self._reserve.size


@dataclass
class _Liveness:
    """The times of a node's last signs of life and of death. Threads share them without a lock."""

    answered_at: float = -math.inf
    timed_out_at: float = -math.inf
    probed_at: float = -math.inf
    # The node left a probe unanswered, and another node answered one.
    vanished_at: float = -math.inf
    # The start of the last request that the node decided on a connection that stayed open.
    served_at: float = -math.inf
    # The last failure that an urgent call would meet too.
    failed_at: float = -math.inf

    def is_serving(self) -> bool:
        """Returns whether the client has a working connection to the node, idle or in use."""
        return self.served_at > max(self.failed_at, time.monotonic() - _IDLE_SECONDS)

    def is_suspect(self) -> bool:
        return self.timed_out_at > max(self.answered_at, time.monotonic() - _SUSPECT_SECONDS)


@dataclass(frozen=True)
class _Watch:
    """An attempt that may leave its node early: see `_BaseClient._has_vanished`."""

    node: int
    sent_at: float
    # The time of the first probe, and the end of the attempt.
    probe_at: float
    until: float


@dataclass(eq=False)
class _Queued:
    """One attempt to place or to ship, waiting to be sent alone or in a batch."""

    operation: Json
    call: _Call
    turn: _Turn
    subject: _Subject
    taken: bool = False
    # `None` tells the caller to send the call alone.
    result: _Attempt | None = _Attempt("unanswered", "the batch was interrupted")
    finished: bool = False


@dataclass
class _Stall:
    """The end of a subject's stall, and the index of the node that its calls try next."""

    ends: float
    node: int
    # The index of the node that has last reported the stall.
    reporter: int


class _Stalls:
    """The subjects that a shard has lately left undecided. Their calls travel apart.

    A success ends no stall, because the other buckets of a paused item go on selling.
    Threads share the table without a lock: a lost update only changes how a call travels.
    """

    def __init__(self) -> None:
        self._by_subject: dict[_Subject, _Stall] = {}
        self._all_end = 0.0

    def add(self, subject: _Subject, node: int, reporter: int) -> _Stall:
        if len(self._by_subject) >= _STALLS_MAX:
            self._by_subject = {}
        self._all_end = time.monotonic() + _STALL_SECONDS
        stall = self._by_subject[subject] = _Stall(self._all_end, node, reporter)
        return stall

    def is_empty(self) -> bool:
        return time.monotonic() >= self._all_end

    def find(self, subject: _Subject) -> _Stall | None:
        """Returns the stall of the subject, or of an item in it that has stalled by itself."""
        if self.is_empty():
            return None
        for part in [subject, *(frozenset([name]) for name in subject)]:
            stall = self._by_subject.get(part)
            if stall and time.monotonic() < stall.ends:
                return stall
        return None


@dataclass(eq=False)
class _Batch:
    """The attempts that have left the queue together."""

    members: list[_Queued]
    subjects: list[_Subject]
    # Until this time, the batch keeps other subjects waiting.
    lingers_until: float


class _BatchQueue:
    """Decides which attempts of one lane leave together, and when. It does no I/O and has no lock.

    An attempt waits while `_BATCHES_IN_FLIGHT` batches carry its subject, or as many linger.
    A stalled subject has batches of its own, which never linger.
    """

    def __init__(self, stalls: _Stalls, lane: _Lane) -> None:
        self._stalls = stalls
        self._apart_max = _URGENT_APART_MAX if lane == "urgent" else math.inf
        self._apart: set[_Batch] = set()
        self._waiting: dict[_Subject, dict[_Queued, None]] = {}
        self._batches_of: Counter[_Subject] = Counter()
        self._shared: set[_Batch] = set()

    def add(self, own: _Queued) -> None:
        self._waiting.setdefault(own.subject, {})[own] = None

    def remove(self, own: _Queued) -> None:
        line = self._waiting[own.subject]
        del line[own]
        if not line:
            del self._waiting[own.subject]

    def seconds_to_room(self, subject: _Subject) -> float:
        """Returns how long the subject must wait, unless a batch ends meanwhile."""
        if self._batches_of[subject] >= _BATCHES_IN_FLIGHT:
            return math.inf
        return 0 if self._goes_apart(subject) else self.seconds_of_linger()

    def seconds_of_linger(self) -> float:
        """Returns the time until fewer than `_BATCHES_IN_FLIGHT` batches linger."""
        if len(self._shared) < _BATCHES_IN_FLIGHT:
            return 0
        ends = sorted(batch.lingers_until for batch in self._shared)
        return max(ends[-_BATCHES_IN_FLIGHT] - time.monotonic(), 0)

    def first_with_room(self) -> _Queued | None:
        if self._stalls.is_empty() and self.seconds_of_linger() > 0:
            return None
        for subject, line in self._waiting.items():
            if self.seconds_to_room(subject) == 0:
                return next(iter(line))
        return None

    def take(self, first: _Queued) -> _Batch:
        """Takes `first`, which has room, and the attempts that may travel with it."""
        self.remove(first)
        is_apart = self._goes_apart(first.subject)
        members = [first]
        for subject in [first.subject] if is_apart else self._waiting:
            if len(members) == _BATCH_MAX:
                break
            if is_apart or self._may_share(subject):
                members += islice(self._waiting.get(subject, ()), _BATCH_MAX - len(members))
        for queued in members[1:]:
            self.remove(queued)
        for queued in members:
            queued.taken = True
        subjects = list(dict.fromkeys(queued.subject for queued in members))
        for subject in subjects:
            self._batches_of[subject] += 1
            # The rest of a long line goes behind the other subjects.
            if subject in self._waiting:
                self._waiting[subject] = self._waiting.pop(subject)
        linger = _LINGER_SECONDS + _SECONDS_PER_SUBJECT * len(subjects)
        batch = _Batch(members, subjects, time.monotonic() + linger)
        (self._apart if is_apart else self._shared).add(batch)
        return batch

    def finish(self, batch: _Batch) -> None:
        self._shared.discard(batch)
        self._apart.discard(batch)
        for subject in batch.subjects:
            self._batches_of[subject] -= 1
            if not self._batches_of[subject]:
                del self._batches_of[subject]
        for queued in batch.members:
            queued.finished = True

    def _may_share(self, subject: _Subject) -> bool:
        return self._batches_of[subject] < _BATCHES_IN_FLIGHT and not self._goes_apart(subject)

    def _goes_apart(self, subject: _Subject) -> bool:
        return len(self._apart) < self._apart_max and self._stalls.find(subject) is not None


def _classify(
    status: int, body: Json, replayed: bool, retry_after: str = "", etag: str | None = None
) -> _Attempt:
    if 200 <= status < 300:
        return _Attempt("ok", body=body, replayed=replayed, status=status, etag=etag)
    slug = str(body.get("type", "")).partition("/problems/")[2]
    detail = f"{status} {slug}: {body.get('detail', '')}"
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


def _is_own(call: _Call, status: int, body: object) -> TypeGuard[Json]:
    """Returns whether a body is a node's answer to the call. Every release sends these members."""
    if not isinstance(body, dict):
        return False
    if 200 <= status < 300:
        route = f"{call.method} {call.path.partition('?')[0].removeprefix('/v1/')}"
        return next((name in body for name, it in _MARKS.items() if it.fullmatch(route)), True)
    return (
        str(body.get("type")).startswith("/problems/")
        and body.get("status") == status
        and isinstance(body.get("retry_same_key"), bool)
        # A node that got a mangled path has looked at neither the key nor the id.
        and body.get("reason") != "unknown-path"
    )


def _batch_result(call: _Call, whole: _Attempt, at: int, member: str) -> _Attempt:
    with suppress(LookupError, TypeError):
        result = whole.body["results"][at]
        status, body = result["status"], result["problem" if "problem" in result else member]
        if _is_own(call, status, body):
            return _classify(status, body, result.get("replayed", False))
    detail = f"HTTP status {whole.status}: {_FOREIGN}"
    return _Attempt("refused", detail, slug=f"http-{whole.status}", is_foreign=True)


def _answer(call: _Call, status: int, text: bytes, header: Callable[[str], str | None]) -> _Attempt:
    try:
        body = json.loads(text)
    except ValueError:
        body = None
    replayed, retry_after = header("idempotent-replayed") == "true", header("retry-after") or ""
    if _is_own(call, status, body):
        return _classify(status, body, replayed, retry_after, header("etag"))
    # Only the status counts, and only for whether another attempt may help.
    last = _classify(status, {}, False, retry_after)
    if last.kind == "ok":
        # A body that is no JSON object may be a node's that was cut short.
        is_whole = isinstance(body, dict)
        last = _Attempt("refused", slug=f"http-{status}") if is_whole else _Attempt("unanswered")
    # The single calls that follow a rejected batch get their own answers.
    falls_back = call.path == _STOCK_BATCH and last.kind == "refused"
    return replace(last, detail=f"HTTP status {status}: {_FOREIGN}", is_foreign=not falls_back)


def _typed(kind: type[_T], body: Json, **more: object) -> _T:
    """Builds a dataclass from the members of an answer that it has. A newer node may send more."""
    known = {f.name: body[f.name] for f in fields(cast(Any, kind)) if f.name in body}
    return kind(**known | more)


def _hold(body: Json) -> Hold:
    if "lines" in body:
        body = body | {"lines": [_hold(line) for line in body["lines"]]}
    undeliverable = [_typed(Undeliverable, it) for it in body.get("undeliverable", ())]
    cancelled = _typed(Cancellation, body["cancelled"]) if "cancelled" in body else None
    return _typed(Hold, body, undeliverable=undeliverable, cancelled=cancelled)


def _event(body: Json) -> Event:
    data = body["data"]
    hold = _hold(data) if body["type"].startswith("hold.") else None
    adjustments = [_typed(StockCause, it) for it in data.get("adjustments", [])]
    return _typed(Event, data | body, hold=hold, adjustments=adjustments)


def _unit_names(section: Section) -> Iterator[str]:
    """Lists a section's units in the order of the map."""
    for row in section.rows:
        prefix = f"{section.section}.{row['row']}" if "row" in row else section.section
        places: Iterable[object] = row.get("names", [])
        if "numbers" in row:
            first, last = row["numbers"]
            direction = 1 if first <= last else -1
            places = range(first, last + direction, direction * row.get("step", 1))
        yield from (f"{prefix}.{place}" for place in places)


def _unit_states(encoded: str) -> Iterator[UnitState]:
    packed = base64.urlsafe_b64decode(encoded + "=" * (-len(encoded) % 4))
    return (_UNIT_STATES[byte >> shift & 3] for byte in packed for shift in (6, 4, 2, 0))


def _is_exchanged(hold: Json) -> bool:
    """Returns whether a sale has ended after an exchange. It still counts as paid."""
    return hold["state"] == "returned" and "replaced_by" in hold


def _is_restored_alone(hold: Json) -> bool:
    """Returns whether a returned sale may be one line of a lost cart, which is still paid."""
    is_restored = hold["state"] == "returned" and hold.get("confirm_reference") == _RESTORED
    return is_restored and all(it.get("included") for it in hold.get("lines", ()))


def _may_be_sold(cart: Json) -> bool:
    """Returns whether a returned cart may have a sold line.

    A held line is about to be sold, and a forgotten one may never have come back. Only an order's
    return covers all its lines.
    """
    if (lines := cart.get("lines")) is None:
        return True
    lacks_line = len(lines) < cart.get("line_count", 0) and not cart.get("order")
    return lacks_line or any(it["state"] in ("sold", "held") or _is_exchanged(it) for it in lines)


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


def _flags(prefix: str = "", /, **flags: object) -> Json:
    """Returns the flags that differ from their defaults."""
    return {k: v for k, v in flags.items() if _flag(prefix + k, v) != _FLAG_DEFAULTS[k]}


def _seconds(name: str, value: object) -> float:
    if isinstance(value, bool) or not isinstance(value, int | float):
        raise TypeError(_wrong(name, "a number of seconds", value))
    if not value > 0:
        raise ValueError(_wrong(name, "above 0", value))
    return value


def _time(name: str, value: object) -> str:
    if isinstance(value, str):
        return value
    if not isinstance(value, datetime):
        raise TypeError(_wrong(name, "a datetime or RFC 3339 text", value))
    if value.utcoffset() is None:
        raise ValueError(_wrong(name, "a datetime with a time zone", value))
    return value.isoformat()


def _day(name: str, value: object) -> str:
    if isinstance(value, str):
        return value
    # The day of a `datetime` depends on the zone.
    if not isinstance(value, date) or isinstance(value, datetime):
        raise TypeError(_wrong(name, 'a date or text like "2027-01-05"', value))
    return value.isoformat()


def _sold_between(sold_from: object, sold_until: object) -> Json:
    """Returns a query that always has `sold_from`, which selects the paid orders."""
    query = {"sold_from": _BEFORE_ALL_SALES if sold_from is None else _time("sold_from", sold_from)}
    if sold_until is not None:
        query["sold_until"] = _time("sold_until", sold_until)
    return query


def _member(name: str, value: object, prefix: str) -> object:
    """Returns a checked copy of one member of a request about a hold."""
    label = prefix + name
    if name in ("quantity", "ttl_ms", "wait_ms", "shipped", "allowance", "set_total"):
        return _integer(label, value)
    if name in ("adjacent", "reacquire", "only_free", "confirm"):
        return _flag(label, value)
    if name == "returns":
        return _sold_units(label, value)
    if name in ("units", "from"):
        return _each(label, value, _text)
    if name == "lines":
        return _each(label, value, _line)
    return _text(label, value)


def _each(name: str, value: object, check: Callable[[str, object], _T]) -> list[_T]:
    if not isinstance(value, list | tuple):
        raise TypeError(_wrong(name, "a list", value))
    return [check(f"{name}[{at}]", each) for at, each in enumerate(value)]


def _members(prefix: str = "", /, **members: object) -> Json:
    """Returns checked copies of the members that are not `None`."""
    return {name: _member(name, it, prefix) for name, it in members.items() if it is not None}


def _selection(prefix: str = "", /, **members: object) -> Json:
    """Like `_members`, for the units of one item: one unit, unless the members say otherwise."""
    checked = _members(prefix, **members)
    quantity = checked.get("returns", {}).get("quantity", 1)
    return checked if "units" in checked else {"quantity": quantity} | checked


def _line(name: str, line: object) -> Json:
    if not isinstance(line, Mapping):
        raise TypeError(_wrong(name, 'a dict like {"item": "cap"}', line))
    for member in line:
        if not (isinstance(member, str) and _LINE_MEMBER.fullmatch(member)):
            raise TypeError(_wrong(f"a member of {name}", _LINE_MEMBER.pattern, member))
    _text(f"{name}.item", line.get("item"))
    return _selection(f"{name}.", **line)


def _order_line(name: str, line: object) -> Json:
    given = _dict(name, line)
    if (items := given.pop("from", None)) is None:
        return _line(name, given)
    if given.keys() - {"quantity", "region", "reference"}:
        raise TypeError(f'beside "from", {name} takes only "quantity", "region" and "reference"')
    return _selection(f"{name}.", **given | {"from": items})


def _order(lines: object, buyer: object, confirm: object, **members: object) -> Json:
    body = {"buyer": _text("buyer", buyer), "lines": _each("lines", lines, _order_line)}
    return body | _members(confirm=confirm, **members)


def _purchase(purchase: object, key: str) -> _Placement:
    given = _dict("purchase", purchase)
    if "returns" in given:
        raise TypeError(
            "a checkout takes no `returns`, because a declined payment would lose the old "
            "units: take any surcharge first, then change the order or exchange with `confirm`"
        )
    known = set(Purchase.__annotations__)
    if "item" not in given:
        known = {"buyer", "reference", "ttl_ms", "lines", "replaces"}
    elif "wait_ms" in given:
        known = {"buyer", "reference", "ttl_ms", "item", "quantity", "region", "wait_ms"}
        _text("buyer", given.get("buyer"))
    for member in given.keys() - known:
        raise TypeError(f"purchase has no member {member!r}")
    buyer = given.pop("buyer", None)
    if "item" not in given:
        terms = _order(given.pop("lines", None), buyer, None, **given)
        return _Placement(key, {"order": True, "buyer": buyer}, terms)
    item, region = _text("item", given.pop("item")), given.pop("region", None)
    terms = _selection(**given)
    if not terms.get("lines"):
        terms.pop("lines", None)
    return _Placement(key, _members(item=item, buyer=buyer, region=region), terms)


def _delta(name: str, change: object) -> Json:
    given = _dict(name, change)
    for member in given.keys() - {"item", "delta", "only_free", "region", "protect"}:
        rule = "item, delta, only_free, region or protect"
        raise TypeError(_wrong(f"a member of {name}", rule, member))
    _segment(f"{name}.item", given.get("item"))
    delta = _integer(f"{name}.delta", given.pop("delta", None))
    flags = _flags(f"{name}.", protect=given.pop("protect", False))
    return _members(f"{name}.", **given) | {"delta": delta} | flags


def _sold_units(name: str, value: object, owners: Sequence[str] = ("hold",)) -> Json:
    given = dict(value) if isinstance(value, Mapping) else {}
    flags = {flag: given.pop(flag) for flag in ("after_shipment", "restock") if flag in given}
    given = {k: v for k, v in given.items() if v is not None}
    if given.keys() not in [{it, amount} for it in owners for amount in ("quantity", "units")]:
        owner = " or ".join(f'"{it}"' for it in owners)
        rule = f'a dict with {owner} and either "quantity" or "units"'
        raise TypeError(_wrong(name, rule, value))
    return _members(f"{name}.", **given) | _flags(f"{name}.", **flags)


def _row(value: object) -> Stock:
    if not isinstance(value, Stock):
        raise TypeError(_wrong("row", "a Stock that `Client.stock` returned", value))
    return value


def _stock_call(name: str, change: object) -> _StockCall:
    given = _dict(name, change)
    key = _check_header(f"{name}.key", given.pop("key", None))
    by_row = "row on_hand allowance set_total reason"
    by_item = "item delta only_free region protect reason"
    known = (by_row if "row" in given else by_item).split()
    for member in given.keys() - known:
        raise TypeError(_wrong(f"a member of {name}", f"one of {', '.join(known)}", member))
    if "row" in given:
        row, body = _row(given.pop("row")), {}
        if "on_hand" in given:
            body["on_hand"] = _integer(f"{name}.on_hand", given.pop("on_hand"))
            body["shipped"] = _integer("row.shipped", row.shipped)
        item, revision = row.item, _integer("row.revision", row.revision)
    else:
        item, revision = given.pop("item", None), None
        body = {"delta": _integer(f"{name}.delta", given.pop("delta", None))}
        body |= _flags(f"{name}.", only_free=given.pop("only_free", False))
        body |= _flags(f"{name}.", protect=given.pop("protect", False))
    _segment(f"{name}.item", item)
    return _StockCall(item, body | _members(f"{name}.", **given), key, revision)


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
    parts = [("", body)]
    for name in ("returns", "lines"):
        if isinstance(inner := body.get(name), dict):
            parts.append((f"{name}.", inner))
        elif isinstance(inner, list):
            parts += [(f"{name}.{at}.", it) for at, it in enumerate(inner)]
    for prefix, part in parts:
        for name, value in part.items():
            texts = value if name in ("units", "from") else [value]
            if name == "units" and not texts:
                rule = "must list at least one unit"
            elif any(isinstance(it, str) and re.search("[\ud800-\udfff]", it) for it in texts):
                rule = "must be Unicode text, without a lone surrogate"
            else:
                continue
            return _invalid(prefix + name, rule)
    return None


def _invalid(name: str, rule: str) -> _Attempt:
    problem = {"type": "/problems/validation", "status": 422, "detail": f"`{name}` {rule}."}
    return _classify(422, problem | {"errors": [{"field": name, "rule": rule}]}, replayed=False)


def _segment(name: str, value: object) -> str:
    segment = quote(_text(name, value), safe="")
    if not segment:
        raise ValueError(f"{name} must not be empty")
    # A proxy would resolve these two like directory names.
    return segment.replace(".", "%2E") if segment in (".", "..") else segment


def _item_path(item: str) -> str:
    return f"/v1/items/{_segment('item', item)}"


def _tenant_path(tenant: str) -> str:
    return f"/admin/v1/tenants/{_segment('tenant', tenant)}"


def _query(parameters: Mapping[str, object]) -> str:
    pairs = ((name, _query_value(name, value)) for name, value in parameters.items())
    return "&".join(f"{quote(name)}={quote(value, safe='')}" for name, value in pairs)


def _dict(name: str, value: object) -> Json:
    if not isinstance(value, Mapping):
        raise TypeError(_wrong(name, "a dict", value))
    return dict(value)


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


class _BaseClient(ABC):
    """The calls and their rules. A subclass supplies the connections and the waiting."""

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
        self._stalls = _Stalls()
        self._budget = _RetryBudget()
        self._liveness = [_Liveness() for _ in self._nodes]
        self._patience = self._attempt_timeout * _PATIENCE_SHARE
        # The seconds that the latest decided changes of items and holds have taken.
        self._latencies: tuple[float, ...] = ()
        self._reset()

    @abstractmethod
    def _reset(self) -> None:
        """Gives the client empty queues, an empty reserve and no connections."""
        self._reserve = _Reserve()

    @abstractmethod
    async def _transmit(
        self, node: int, call: _Call, headers: Mapping[str, str], until: float, watch: _Watch | None
    ) -> _Attempt:
        """Sends a request at most once. A failure is `retry` only if nothing was sent.

        With a `watch`, the wait for the answer ends once `_has_vanished` says so.
        """

    @abstractmethod
    def _pool(self, node: int) -> _Pool[Any]:
        """Returns the connections to a node, for reading only."""

    @abstractmethod
    def _close_idle(self, node: int, lane: _Lane) -> None:
        """Closes the unused connections to a node that the lane may take."""

    @abstractmethod
    async def _join_batch(self, own: _Queued) -> bool:
        """Waits until `_send_batch` has sent `own`. Returns false if it never will."""

    @abstractmethod
    def _slot(self, call: _Call, turn: _Turn) -> AbstractAsyncContextManager[bool]:
        """Waits for room among the requests in flight. Gives false if there is none in time."""

    @abstractmethod
    async def _sleep(self, seconds: float) -> None: ...

    async def place(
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
        confirm: bool | None = None,
        again: bool = False,
    ) -> Held | Refused | Unknown:
        """Sets units aside. Pass `again` if an earlier call with this key has no known result.

        `quantity` defaults to 1, or to the number of `units`, also in a line. Without `units`, a
        distinct item gives its best. `lines`, like `[{"item": "parking"}]`, make the hold a cart.

        In the same step, `replaces` releases the unsold hold with this id, and `returns`, like
        `{"hold": id, "quantity": 2}`, takes back sold units; `quantity` then defaults to as many.
        Both leave the old hold unchanged if the placement is refused.

        `returns` takes `after_shipment` and `restock`, as `return_units` does. It needs `confirm`.
        True sells the new hold at once; the result is `Held` with a sold hold, also for a repeated
        call. False only holds it, and its units go on sale if it expires.
        """
        terms = _members(confirm=confirm) | _selection(
            replaces=replaces,
            returns=returns,
            quantity=quantity,
            units=units,
            category=category,
            section=section,
            row=row,
        )
        terms |= _members(adjacent=adjacent, ttl_ms=ttl_ms, reference=reference, lines=lines)
        if not terms.get("lines"):
            terms.pop("lines", None)
        scope = _members(item=_text("item", item), buyer=buyer, region=region)
        return await self._place(_Placement(key, scope, terms), again)

    async def place_or_wait(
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
        scope = _members(item=_text("item", item), buyer=_text("buyer", buyer), region=region)
        placed = await self._place(_Placement(key, scope, terms), again)
        if isinstance(placed, Held) and placed.hold.state == "waiting":
            return Waiting(placed.hold, placed.replayed)
        return placed

    async def place_order(
        self,
        lines: Sequence[Json],
        *,
        key: str,
        buyer: str,
        reference: str | None = None,
        ttl_ms: int | None = None,
        replaces: str | None = None,
        returns: Json | None = None,
        confirm: bool | None = None,
        again: bool = False,
    ) -> Held | Refused | Unknown:
        """Sets the units of all lines aside, or none. The results are those of `place`.

        A line is like `{"item": "cap", "quantity": 2}`, or has `from`: a list of items, of which
        the first with enough stock serves it. `replaces` names the order that this one edits.
        `returns` and `confirm` make an exchange, as in `place`, but of any item.
        """
        terms = _order(lines, buyer, confirm, reference=reference, ttl_ms=ttl_ms)
        terms |= _members(replaces=replaces, returns=returns)
        return await self._place(_Placement(key, {"order": True, "buyer": buyer}, terms), again)

    async def _place(self, placement: _Placement, again: bool) -> Held | Refused | Unknown:
        deadline = time.monotonic() + self._timeout
        last, doubt = await self._send_placement(placement, deadline)
        if last.kind == "ok":
            return Held(_hold(last.body), last.replayed)
        is_sold = placement.terms.get("confirm") and last.slug == "hold-confirmed"
        if is_sold and (sold := last.body.get("hold")):
            # A problem omits the hold's units.
            return Held(_hold(await self._read_hold(sold, deadline) or sold), replayed=True)
        if not (doubt or again) or last.is_final() or last.slug == "hold-expired":
            return last.refusal()
        void, _ = await self._call(placement.void(), deadline)
        return await self._after_void(placement, last, void, deadline)

    async def _send_placement(
        self, placement: _Placement, deadline: float
    ) -> tuple[_Attempt, bool]:
        """Repeats a placement until it is answered, and leaves time for a void."""
        key, scope, terms = placement.key, placement.scope, placement.terms
        body = terms | {name: scope[name] for name in ("buyer", "region") if name in scope}
        is_cart = "lines" in body
        operation: Json | None
        if "order" in scope:
            path, operation = "/v1/orders", {"op": "order", "key": key} | body
        else:
            path = f"{_item_path(scope['item'])}/holds"
            # A cart would delay the other calls of its batch.
            operation = None if is_cart else {"op": "place", "key": key} | scope | body
        call = _Call("POST", path, body, _check_header("key", key), names=placement.items())
        if placement.is_paid or terms.get("confirm"):
            call = replace(call, is_marked_urgent=True)
        attempt = self._sender(call, operation)
        time_to_void = min(self._timeout / 4, 1.0)
        early = _early_refusal(body)
        last, doubt = (
            (early, False) if early else await self._retry(call, attempt, deadline - time_to_void)
        )
        if is_cart:
            last = await self._review_returned(last, deadline, has_lines=True)
        return last, doubt

    async def _after_void(
        self, placement: _Placement, last: _Attempt, void: _Attempt, deadline: float
    ) -> Held | Refused | Unknown:
        """Returns the result of a placement that has failed with `last`."""
        key, body, is_cart = placement.key, placement.terms, "lines" in placement.terms
        if void.kind == "ok" and (found := void.body.get("hold")):
            live = {"held", "sold"} | ({"waiting"} if "wait_ms" in body else set())
            if (is_cart or found.get("line_count")) and found["state"] in live | {"returned"}:
                # A receipt omits a cart's lines.
                found = await self._read_hold(found, deadline) or found
                if _may_be_sold(found):
                    live.add("returned")
            hold = _hold(found)
            if hold.state in live or _is_exchanged(found) or _is_restored_alone(found):
                return Held(hold, replayed=True)
            # The refusal of a line is the reason that its cart has ended.
            if "line" in last.body and hold.state == "released":
                return last.refusal()
            detail = f"the key made {hold.id}, which is {hold.state}"
            return Refused(f"hold-{hold.state}", detail, {"hold": found})
        if void.body.get("state") == "voided" or void.slug == "idempotency-key-reused":
            problem = last.body and last.body | {"retry_same_key": False}
            detail = f"{last.detail} (the key is now void: a new attempt needs a new key)"
            return replace(last, body=problem, detail=detail).refusal()
        return Unknown(key, f"{last.detail}; the void failed too: {void.detail}")

    async def checkout(
        self,
        purchase: Purchase,
        *,
        key: str,
        charge: Callable[[str, Hold], bool | Awaitable[bool | None] | None],
        refund: Callable[[str], object],
        paid: bool = False,
        first_try: bool = False,
        pay_within_ms: int | None = None,
    ) -> Sold | NotSold | Pending:
        """Holds a purchase, takes its payment, and sells it.

        Store `purchase` and `key` first. Repeat the call after `Pending`, an exception or a crash.
        `charge(key, hold)` returns whether the buyer has paid, or `None` while that is open.
        `refund(key)` cancels or refunds the key's payment, if any. Both must be idempotent.

        `paid` says that the payment has arrived: `charge` is skipped, and an expired hold is sold
        if it can be. `first_try` promises that the key is new: a refusal then ends the checkout.

        `pay_within_ms` gives the buyer of an order up to 60 days to pay; 0 means until the order's
        own deadline. The time begins with the first such call, which also takes an expired order's
        units again. Until it is over, an unpaid checkout is `Pending`, even if the order expires.
        """
        placement = _purchase(purchase, key)
        if pay_within_ms is not None:
            if "order" not in placement.scope:
                raise TypeError("pay_within_ms needs an order: use `lines` without `item`")
            placement.terms["pay_within_ms"] = _integer("pay_within_ms", pay_within_ms)
            if not 0 <= pay_within_ms <= _PAY_WITHIN_MS_MAX:
                raise ValueError(_wrong("pay_within_ms", "0 to 60 days", pay_within_ms))
        self._check_callback("charge", charge)
        self._check_callback("refund", refund)
        flags = _flag("paid", paid), _flag("first_try", first_try)
        return await _Checkout(self, placement, charge, refund, *flags).run()

    def _check_callback(self, name: str, callback: object) -> None:
        if not callable(callback):
            raise TypeError(_wrong(name, "a function", callback))

    async def record_sale(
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
        confirm: bool | None = None,
        wait_ms: int | None = None,
        again: bool = False,
    ) -> Done | Refused | Unknown:
        """Records a paid sale after a restore, with the key and terms of its lost placement.

        The items must be paused. A sale that the cluster knows is a replay. No key is voided.
        """
        body = _selection(
            replaces=replaces,
            returns=returns,
            quantity=quantity,
            units=units,
            category=category,
            section=section,
            row=row,
        )
        body |= _members(adjacent=adjacent, ttl_ms=ttl_ms, reference=reference, lines=lines)
        body |= _members(buyer=buyer, region=region, wait_ms=wait_ms, confirm=confirm)
        return await self._record(f"{_item_path(item)}/sales", body, key, again)

    async def record_order(
        self,
        lines: Sequence[Json],
        *,
        key: str,
        buyer: str,
        reference: str | None = None,
        ttl_ms: int | None = None,
        replaces: str | None = None,
        returns: Json | None = None,
        confirm: bool | None = None,
        again: bool = False,
    ) -> Done | Refused | Unknown:
        """Like `record_sale`, for an order. Its lines name the items and seats that were sold."""
        terms = _order(lines, buyer, confirm, reference=reference, ttl_ms=ttl_ms)
        terms |= _members(replaces=replaces, returns=returns)
        return await self._record("/v1/sales", terms, key, again)

    async def _record(
        self, path: str, body: Json, key: str, again: bool
    ) -> Done | Refused | Unknown:
        call = _Call("POST", path, body, _check_header("key", key))
        deadline = time.monotonic() + self._timeout
        last, doubt = await self._checked_call(call, deadline)
        return await self._changed(call, last, doubt or again, deadline)

    async def confirm(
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
        return await self._change(hold_id, "confirm", body, key, again)

    async def extend(
        self, hold_id: str, *, key: str, ttl_ms: int | None = None, again: bool = False
    ) -> Done | Refused | Unknown:
        """Moves a hold's deadline to `ttl_ms` from now."""
        return await self._change(hold_id, "extend", _members(ttl_ms=ttl_ms), key, again)

    async def release(
        self, hold_id: str, *, key: str, reason: str | None = None, again: bool = False
    ) -> Done | Refused | Unknown:
        """Gives a hold's units back."""
        return await self._change(hold_id, "release", _members(reason=reason), key, again)

    async def return_units(
        self,
        hold_id: str,
        *,
        key: str,
        quantity: int | None = None,
        units: list[str] | None = None,
        restock: bool = True,
        lines: bool = False,
        after_shipment: bool = False,
        again: bool = False,
    ) -> Done | Refused | Unknown:
        """Takes back sold units that have not shipped: `quantity`, the named `units`, or all.

        Without `restock` the units are written off. With `lines` a cart's lines come back too.
        With `after_shipment`, shipped units come back instead.
        """
        body = _members(quantity=quantity, units=units)
        body |= _flags(restock=restock, lines=lines, after_shipment=after_shipment)
        result = await self._change(hold_id, "return", body, key, again)
        if isinstance(result, Done) and (warning := result.hold.warning):
            logging.getLogger("holdfast").warning("the return of %s: %r", hold_id, warning)
        return result

    async def change(
        self,
        order_id: str,
        *,
        key: str,
        returns: Sequence[Json] | None = None,
        lines: Sequence[Json] | None = None,
    ) -> Done | Refused | Unknown:
        """Takes back units of a paid order and sells it further lines, all or none.

        A return is like `{"item": "cap", "quantity": 1}`, or names a line's id in `hold`. It takes
        `units`, `after_shipment` and `restock`, as `return_units` does. `lines` are those of
        `place_order`. The order keeps its id.

        `Refused` is final for the key, so a surcharge can be paid back. An outage, a pause or a
        bad token is `Unknown`: repeat the call unchanged. A line that lacks its region is `Unknown`
        too, and can be completed under the same key.
        """
        returned = functools.partial(_sold_units, owners=("item", "hold"))
        lists = ("returns", returns, returned), ("lines", lines, _order_line)
        body = {name: _each(name, it, check) for name, it, check in lists if it is not None}
        path = f"/v1/holds/{_segment('order_id', order_id)}/change"
        call = _Call("POST", path, body, _check_header("key", key))
        last, _ = await self._checked_call(call.made_final(), time.monotonic() + self._timeout)
        return _verdict(last, key)

    async def ship(
        self,
        hold_id: str | Hold,
        *,
        shipped: int | None = None,
        lines: bool = False,
        have_left: bool = False,
    ) -> Done | Refused | Unknown:
        """Reports that sold units have left the shelf. The call is safe to repeat.

        Pass an order as you read it for packing, also in a repeat. No later line then ships, and
        the call is refused with `order-changed` if units were cancelled meanwhile.

        An id ships a sale that is unchanged since its payment, or up to the running total
        `shipped`. With `lines`, a cart's lines or a bundle's parts ship too. Units that the shelf
        lacks are refused with `choice-required`, unless they `have_left`.
        """
        body = _members(shipped=shipped) | _flags(lines=lines, have_left=have_left)
        deadline = time.monotonic() + self._timeout
        if isinstance(hold_id, Hold):
            if hold_id.unit_count is None:
                rule = "is absent: pass a paid order with its lines, as from `get_hold`, or an id"
                return _invalid("unit_count", rule).refusal()
            body |= {"line_count": hold_id.line_count, "unit_count": hold_id.unit_count}
            hold_id = hold_id.id
        call = _Call("POST", f"/v1/holds/{_segment('hold_id', hold_id)}/ship", body)
        attempt = self._sender(call, {"op": "ship", "hold": hold_id} | body)
        last, doubt = await self._retry(call, attempt, deadline)
        if "unit_count" in body and last.slug != "choice-required":
            return _verdict(last, "")
        return await self._changed(call, last, doubt, deadline)

    async def stock(self, items: Iterable[str], *, region: str | None = None) -> dict[str, Stock]:
        """Reads the figures of any number of items, by name. Raises `HoldfastError`.

        Unknown items are left out. The figures are one node's, and may lag by a moment.
        With `region`, `available` and `state` are those for a buyer of that region.
        """
        tail = "" if region is None else f"&{_query(_members(region=region))}"
        pages = [await self.request("GET", f"/v1/stock?{it}{tail}") for it in _stock_queries(items)]
        return {row["item"]: _typed(Stock, row) for it in pages for row in it["items"]}

    async def count(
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
        return await self._report(
            row, body | _members(allowance=allowance, reason=reason), key, again
        )

    async def set_allowance(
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
        return await self._report(_row(row), body, key, again)

    async def _report(
        self, row: Stock, body: Json, key: str, again: bool
    ) -> Counted | Refused | Unknown:
        item, revision = _text("row.item", row.item), _integer("row.revision", row.revision)
        return await self._adjust(Counted, _StockCall(item, body, key, revision), again)

    async def adjust(
        self,
        item: str,
        delta: int,
        *,
        key: str,
        reason: str,
        region: str | None = None,
        only_free: bool = False,
        protect: bool = False,
        again: bool = False,
    ) -> Adjusted | Refused | Unknown:
        """Adds units to an item's total, or removes them. The quota of `region` changes with it.

        With `only_free`, a removal takes only units that are on the shelf and promised to nobody.
        With `protect`, the region's floor rises over the added units.
        """
        body = {"delta": _integer("delta", delta), "reason": _text("reason", reason)}
        body |= _members(region=region) | _flags(only_free=only_free, protect=protect)
        return await self._adjust(Adjusted, _StockCall(item, body, key), again)

    async def set_total(
        self,
        item: str,
        total: int,
        *,
        revision: int,
        key: str,
        reason: str | None = None,
        again: bool = False,
    ) -> Adjusted | Refused | Unknown:
        """Sets the total, which includes all sold units, if the item still has `revision`."""
        body = {"set_total": _integer("total", total)} | _members(reason=reason)
        call = _StockCall(item, body, key, _integer("revision", revision))
        return await self._adjust(Adjusted, call, again)

    async def _adjust(
        self, kind: type[_T], call: _StockCall, again: bool
    ) -> _T | Refused | Unknown:
        deadline = time.monotonic() + self._timeout
        return call.result(kind, *await self._decide(call.alone(), again, deadline))

    async def _decide(
        self, call: _Call, doubt: bool, deadline: float, last: _Attempt = _UNSENT
    ) -> tuple[_Attempt, bool]:
        """Sends an adjustment, unless `last` is its answer from a batch.

        If a call that is in doubt is refused, a `final` repeat stores that refusal.
        """
        doubt = doubt or last.is_foreign
        if last.kind in ("retry", "unanswered"):
            was_lost = last.kind == "unanswered"
            last, is_lost = await self._checked_call(call, deadline)
            doubt = doubt or was_lost or is_lost
        # A 404 with `line` is about that line's item, which may yet be created.
        storable = _LASTING if "line" in last.body else (409, 410, 422)
        if doubt and last.body.get("status") in storable and not last.ends_key():
            last, _ = await self._call(call.made_final(), deadline)
        return last, doubt

    async def adjust_together(
        self, changes: Sequence[Delta], *, key: str, reason: str, again: bool = False
    ) -> AdjustedTogether | Refused | Unknown:
        """Changes the totals of up to 250 different items, all or none."""
        body = {"reason": _text("reason", reason), "changes": _each("changes", changes, _delta)}
        call = _Call("POST", "/v1/adjustments", body, _check_header("key", key))
        last, doubt = await self._decide(call, again, time.monotonic() + self._timeout)
        if last.kind == "ok":
            items = [_typed(AdjustedItem, it) for it in last.body["items"]]
            return AdjustedTogether(items, last.replayed)
        return Unknown(key, last.detail) if doubt and not last.is_final() else last.refusal()

    async def move(
        self, source: str, target: str, *, quantity: int, key: str, reason: str, again: bool = False
    ) -> AdjustedTogether | Refused | Unknown:
        """Moves free units from one item to another, by `adjust_together`."""
        if _integer("quantity", quantity) < 1:
            raise ValueError(_wrong("quantity", "above 0", quantity))
        changes = [Delta(item=source, delta=-quantity), Delta(item=target, delta=quantity)]
        return await self.adjust_together(changes, key=key, reason=reason, again=again)

    async def adjust_many(
        self, changes: Iterable[StockChange], *, again: bool = False
    ) -> list[Adjusted | Counted | Refused | Unknown]:
        """Makes any number of independent changes, and returns the result of each.

        They travel 500 to a request, in no fixed order. Each request has the whole `timeout`.
        """
        if isinstance(changes, str | Mapping) or not isinstance(changes, Iterable):
            raise TypeError(_wrong("changes", "a list of dicts", changes))
        calls = [_stock_call(f"changes[{at}]", each) for at, each in enumerate(changes)]
        results: list[Adjusted | Counted | Refused | Unknown] = []
        for start in range(0, len(calls), _BATCH_MAX):
            group = calls[start : start + _BATCH_MAX]
            attempts = await self._adjust_group(group, again)
            for call, (last, doubt) in zip(group, attempts, strict=True):
                if "on_hand" in call.body or "allowance" in call.body:
                    results.append(call.result(Counted, last, doubt))
                else:
                    results.append(call.result(Adjusted, last, doubt))
        return results

    async def _adjust_group(
        self, group: list[_StockCall], again: bool
    ) -> list[tuple[_Attempt, bool]]:
        """Sends one batch, and repeats alone each change that the batch has left undecided."""
        body = {"adjustments": [call.in_batch() for call in group]}
        batch = _Call("POST", _STOCK_BATCH, body)
        sender = self._sender(batch, None)
        whole, doubt = await self._retry(batch, sender, time.monotonic() + self._timeout)
        doubt = doubt or again
        if whole.kind in ("retry", "unanswered"):
            return [(whole, doubt)] * len(group)
        attempts = []
        deadline = time.monotonic() + self._timeout
        for at, call in enumerate(group):
            if whole.kind == "refused":
                # A body limit may let single calls pass.
                last, deadline = _UNSENT, time.monotonic() + self._timeout
            else:
                last = _batch_result(call.alone(), whole, at, "item")
            attempts.append(await self._decide(call.alone(), doubt, deadline, last))
        return attempts

    async def get_hold(self, hold_id: str) -> Hold | None:
        """Reads a hold; `None` if there is none. Raises `HoldfastError`."""
        found = await self._find(f"/v1/holds/{_segment('hold_id', hold_id)}")
        return None if found is None else _hold(found)

    async def get_item(self, item: str) -> Item | None:
        """Reads an item; `None` if there is none. Raises `HoldfastError`."""
        found = await self._find(_item_path(item))
        return None if found is None else _typed(Item, found)

    async def _find(self, path: str) -> Json | None:
        try:
            return await self.request("GET", path)
        except HoldfastError as error:
            # The 404 of a proxy is `http-404`, and says nothing about the cluster.
            if error.reason == "not-found":
                return None
            raise

    async def put_item(
        self, item: str, definition: ItemDefinition, *, if_match: int | str | None = None
    ) -> Item:
        """Creates an item or replaces all its rules. Raises `HoldfastError`.

        `if_match` is the `revision` that the item must have. Without it, a definition that omits
        one of the item's rules is refused: pass `None` to end a rule.
        """
        body = _dict("definition", definition)
        return _typed(Item, await self.request("PUT", _item_path(item), body, if_match=if_match))

    async def order_book(self) -> OrderBook:
        """Reads the rules for orders. Raises `HoldfastError`."""
        return cast(OrderBook, await self.request("GET", "/v1/order-book?consistency=leader"))

    async def put_order_book(self, rules: OrderBook) -> OrderBook:
        """Sets the rules for orders. An absent member keeps its value. Raises `HoldfastError`."""
        return cast(OrderBook, await self.request("PUT", "/v1/order-book", _dict("rules", rules)))

    async def pause_item(self, item: str) -> Item:
        """Stops new holds until `resume_item`. Raises `HoldfastError`."""
        return _typed(Item, await self.request("POST", f"{_item_path(item)}/pause"))

    async def resume_item(self, item: str) -> Item:
        """Opens a paused item. Raises `HoldfastError`."""
        return _typed(Item, await self.request("POST", f"{_item_path(item)}/resume"))

    async def close_item(self, item: str) -> Item:
        """Stops new holds for good, and keeps the sales. Raises `HoldfastError`."""
        return _typed(Item, await self.request("POST", f"{_item_path(item)}/close"))

    async def cancel_item(self, item: str) -> Item:
        """Calls off an item's sale for good. Raises `HoldfastError`.

        Returns once its unpaid orders are released on every shard. After `outcome-unknown` some may
        still sell, so repeat the call. Paid ones stay paid, until `return_sales`.
        """
        return _typed(Item, await self._complete("POST", f"{_item_path(item)}/cancel"))

    async def return_sales(self, item: str, *, shipped: bool = False) -> list[ItemSale]:
        """Takes back every sale of a cancelled item, and returns all its sales afterwards.

        Refund each `returned_in_bulk` once, by its `id`. Shipped units stay sold, unless `shipped`
        writes them off. Each page has the whole timeout. Repeat the call after a `HoldfastError`:
        no sale comes back twice, and the repeat lists the earlier returns too.
        """
        route = f"{_item_path(item)}/returns"
        call = _Call("POST", route, {"shipped": _flag("shipped", shipped)}, is_repeatable=True)
        sales: list[ItemSale] = []
        while True:
            page = (await self._succeed(call, time.monotonic() + self._timeout)).body
            sales += [_typed(ItemSale, sale) for sale in page["sales"]]
            if not page.get("next_cursor"):
                return sales
            call = replace(call, path=f"{route}?{_query({'cursor': page['next_cursor']})}")

    async def delete_item(
        self, item: str, *, if_match: int | str | None = None, erase_sales: bool = False
    ) -> None:
        """Erases an item that has no open holds, with its sales. Raises `HoldfastError`.

        Sales that have not shipped need `erase_sales`. Logs a warning if paid sales were erased.
        """
        query = "?erase_sales=true" if _flag("erase_sales", erase_sales) else ""
        answer = await self.request("DELETE", _item_path(item) + query, if_match=if_match)
        if sales := answer.get("sales"):
            count = f"more than {len(sales)}" if answer.get("more_sales") else len(sales)
            ids = ", ".join(it["id"] for it in sales[:_LOGGED_SALES_MAX])
            message = "deleting %r erased %s of its paid sales, beginning with %s"
            logging.getLogger("holdfast").warning(message, item, count, ids)
        elif answer.get("more_sales"):
            logging.getLogger("holdfast").warning("deleting %r may have erased paid sales", item)

    async def put_section(
        self, item: str, section: SectionDefinition | Section, *, if_match: int | str | None = None
    ) -> Section:
        """Adds named units to an item. Raises `HoldfastError`.

        To change a section, pass its `revision` as `if_match`.
        """
        body = asdict(section) if isinstance(section, Section) else _dict("section", section)
        name = _segment('section["section"]', body.get("section"))
        path = f"{_item_path(item)}/sections/{name}"
        return _typed(Section, await self.request("PUT", path, body, if_match=if_match))

    async def sections(self, item: str) -> list[Section]:
        """Reads an item's sections, oldest first. Raises `HoldfastError`."""
        plan = await self.request("GET", f"{_item_path(item)}/sections?consistency=leader")
        return [_typed(Section, section) for section in plan["sections"]]

    async def units(self, item: str) -> dict[str, UnitState]:
        """Reads the state of each named unit, in the order of the rows. Raises `HoldfastError`."""
        unit_map = await self.request("GET", f"{_item_path(item)}/units?consistency=leader")
        states: dict[str, UnitState] = {}
        for section in await self.sections(item):
            # A section that was added between the two reads is left out.
            encoded = unit_map["sections"].get(section.section, "")
            states.update(zip(_unit_names(section), _unit_states(encoded), strict=False))
        return states

    async def availability(
        self, item: str, *, linearizable: bool = False, region: str | None = None
    ) -> Json:
        """Reads an item's figures, with `region` as in `stock`. Raises `HoldfastError`."""
        query = _members(consistency="linearizable" if linearizable else None, region=region)
        path = f"{_item_path(item)}/availability?{_query(query)}"
        return await self.request("GET", path.rstrip("?"))

    def list_items(self) -> AsyncIterator[Item]:
        """Lists the items by name, fetching page after page. Raises `HoldfastError`."""
        return self._list("/v1/items", "items", {}, functools.partial(_typed, Item))

    def list_stock(
        self, *, prefix: str | None = None, region: str | None = None
    ) -> AsyncIterator[Stock]:
        """Lists the figures of the items whose names begin with `prefix`, like `list_items`.

        `region` works as in `stock`.
        """
        query = _members(prefix=None if prefix == "" else prefix, region=region)
        return self._list("/v1/stock", "items", query, functools.partial(_typed, Stock))

    def list_holds(
        self, item: str, *, state: str | None = None, buyer: str | None = None
    ) -> AsyncIterator[Hold]:
        """Lists an item's holds, fetching page after page. Raises `HoldfastError`."""
        query = _members(item=_text("item", item), state=state, buyer=buyer)
        return self._list("/v1/holds", "holds", query, _hold)

    def holds_of(self, buyer: str, *, state: str | None = None) -> AsyncIterator[Hold]:
        """Lists a buyer's holds on all items, fetching page after page. Raises `HoldfastError`."""
        query = _members(buyer=_text("buyer", buyer), state=state)
        return self._list("/v1/holds", "holds", query, _hold)

    def list_orders(self, *, state: str | None = None) -> AsyncIterator[Hold]:
        """Lists the orders, newest first, without filed ones. Raises `HoldfastError`."""
        return self._list("/v1/orders", "orders", _members(state=state) | {"limit": 100}, _hold)

    def find_orders(self, reference: str) -> AsyncIterator[Hold]:
        """Lists the orders with this reference, newest first. Raises `HoldfastError`."""
        query = {"reference": _text("reference", reference), "limit": 100}
        return self._list("/v1/orders", "orders", query, _hold)

    def orders_to_ship(self) -> AsyncIterator[Hold]:
        """Lists the orders with units to ship, oldest first. Raises `HoldfastError`."""
        return self._list("/v1/orders", "orders", {"unshipped": "true", "limit": 100}, _hold)

    def list_unshipped(
        self, *, item: str | None = None, buyer: str | None = None
    ) -> AsyncIterator[Hold]:
        """Lists the sales with units to ship, each line on its own. Raises `HoldfastError`."""
        query = _members(unshipped="true", item=item, buyer=buyer)
        return self._list("/v1/holds", "holds", query, _hold)

    def list_sales(
        self,
        item: str,
        *,
        sold_from: datetime | str | None = None,
        sold_until: datetime | str | None = None,
    ) -> AsyncIterator[ItemSale]:
        """Lists an item's sales, oldest first, filed ones too. Raises `HoldfastError`.

        The times are aware datetimes or RFC 3339 text. The range ends just before `sold_until`.
        """
        path = f"{_item_path(item)}/sales"
        query = _sold_between(sold_from, sold_until)
        return self._list(path, "sales", query, functools.partial(_typed, ItemSale))

    def list_paid_orders(
        self,
        *,
        item: str | None = None,
        sold_from: datetime | str | None = None,
        sold_until: datetime | str | None = None,
    ) -> AsyncIterator[Hold]:
        """Lists the paid orders, or those with `item`, like `list_sales`."""
        query = _members(item=item) | _sold_between(sold_from, sold_until) | {"limit": 100}
        return self._list("/v1/orders", "orders", query, _hold)

    def sales_report(
        self, day: date | str, zone: str, *, last_day: date | str | None = None
    ) -> AsyncIterator[SalesReportRow]:
        """Sums each item's sales of `day`, or from it to `last_day`. Raises `HoldfastError`.

        The days begin and end by the clocks of `zone`, such as `Europe/Berlin`.
        """
        query = {"day": _day("day", day), "zone": _text("zone", zone)}
        if last_day is not None:
            query["last_day"] = _day("last_day", last_day)
        parse = functools.partial(_typed, SalesReportRow)
        return self._list("/v1/sales-report", "items", query, parse)

    def list_movements(self, item: str) -> AsyncIterator[Movement]:
        """Lists the movements of an item's stock, newest first. Raises `HoldfastError`."""
        path = f"{_item_path(item)}/movements"
        return self._list(path, "movements", {}, functools.partial(_typed, Movement))

    async def movements(self, item: str, *, cursor: str | None = None) -> MovementPage:
        """Reads one page of `list_movements`. The last says how far back the list reaches."""
        query = _query({"limit": 1000} | _members(cursor=cursor))
        page = await self.request("GET", f"{_item_path(item)}/movements?{query}")
        rows = [_typed(Movement, row) for row in page["movements"]]
        return _typed(MovementPage, page, movements=rows)

    def list_adjustments(self, item: str) -> AsyncIterator[Adjustment]:
        """Lists the changes of an item's total, newest first. Raises `HoldfastError`."""
        path = f"{_item_path(item)}/adjustments"
        return self._list(path, "adjustments", {}, functools.partial(_typed, Adjustment))

    def walk(
        self, /, kind: Literal["items", "holds"], **parameters: str | int
    ) -> AsyncIterator[Json]:
        """Lists items or holds as JSON, fetching page after page. Raises `HoldfastError`."""
        return self._list(f"/v1/{kind}", kind, parameters, dict)

    async def _list(
        self, path: str, member: str, query: Json, parse: Callable[[Json], _T]
    ) -> AsyncIterator[_T]:
        query = {"limit": 1000} | query
        while True:
            page = await self.request("GET", f"{path}?{_query(query)}")
            for each in page[member]:
                yield parse(each)
            if not page.get("next_cursor"):
                return
            query["cursor"] = page["next_cursor"]

    async def list_tenants(self) -> list[Tenant]:
        """Reads every tenant. Needs a token for all tenants. Raises `HoldfastError`."""
        answer = await self.request("GET", "/admin/v1/tenants")
        return [_typed(Tenant, tenant) for tenant in answer["tenants"]]

    async def delete_tenant(self, tenant: str, *, erase_sales: bool = False) -> None:
        """Deletes a tenant with all that it has, and bars its name. Raises `HoldfastError`.

        Units that are held or left to ship need `erase_sales`. After `outcome-unknown`, a repeat
        continues the deletion.
        """
        query = "?erase_sales=true" if _flag("erase_sales", erase_sales) else ""
        await self._complete("DELETE", _tenant_path(tenant) + query)

    async def free_tenant(self, tenant: str) -> None:
        """Lets the name of a deleted tenant be used again. Raises `HoldfastError`.

        Wait until no payment callback can come for the old tenant, or its order would be refunded.
        """
        call = _Call("POST", f"{_tenant_path(tenant)}/free", is_repeatable=True)
        await self._succeed(call, time.monotonic() + self._timeout)

    async def _read_events(self, query: Json, follow: bool) -> EventPage:
        """Reads one page. With `follow`, it waits for an event, and only a refusal raises."""
        wait = {"wait_ms": _FOLLOW_WAIT_MS} if follow else {}
        call = _Call("GET", f"/v1/events?{_query(query | wait)}".rstrip("?"))
        while True:
            last, _ = await self._call(call, time.monotonic() + self._timeout)
            if last.kind == "ok":
                return _typed(EventPage, last.body, events=list(map(_event, last.body["events"])))
            if last.kind == "refused" or not follow:
                reason = last.refusal().reason
                raise HoldfastError(reason, last.detail, last.body, last.retry_after_s)
            await self._sleep(last.retry_after_s or 0.1)
            logging.getLogger("holdfast").warning("still trying to read events: %r", last.detail)

    async def request(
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
        return (await self.exchange(method, path, body, key=key, if_match=if_match)).body

    async def exchange(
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
        return await self._succeed(call, time.monotonic() + self._timeout)

    async def _succeed(self, call: _Call, deadline: float) -> Response:
        """Makes a call whose failure is a `HoldfastError`."""
        last, doubt = await self._call(call, deadline)
        if last.kind == "ok":
            return Response(last.status, last.body, last.etag, last.replayed)
        reason = "outcome-unknown" if doubt and call.method != "GET" else last.refusal().reason
        raise HoldfastError(reason, last.detail, last.body, last.retry_after_s)

    async def _complete(self, method: str, path: str) -> Json:
        """Repeats a change while it answers 202. Once it has begun, every failure is unknown."""
        call = _Call(method, path, is_repeatable=True)
        deadline = time.monotonic() + self._timeout
        answer = await self._succeed(call, deadline)
        while answer.status == 202:
            if time.monotonic() + _REPEAT_PAUSE_SECONDS >= deadline:
                raise HoldfastError("outcome-unknown", f"{_UNFINISHED}: the time is over", {})
            await self._sleep(_REPEAT_PAUSE_SECONDS)
            try:
                answer = await self._succeed(call, deadline)
            except HoldfastError as error:
                detail = f"{_UNFINISHED}: {error}"
                raise HoldfastError(
                    "outcome-unknown", detail, error.problem, error.retry_after_s
                ) from error
        return answer.body

    async def _change(
        self, hold_id: str, verb: str, body: Json, key: str, again: bool
    ) -> Done | Refused | Unknown:
        path = f"/v1/holds/{_segment('hold_id', hold_id)}/{verb}"
        call = _Call("POST", path, body, _check_header("key", key))
        deadline = time.monotonic() + self._timeout
        is_confirm = verb == "confirm"
        # Single confirms could not keep up with the payments of batched placements.
        operation = {"op": verb, "hold": hold_id, "key": key} | body if is_confirm else None
        if early := _early_refusal(body):
            last, doubt = early, False
        else:
            last, doubt = await self._retry(call, self._sender(call, operation), deadline)
        return await self._changed(call, last, doubt or again, deadline, is_confirm)

    async def _changed(
        self, call: _Call, last: _Attempt, doubt: bool, deadline: float, is_confirm: bool = False
    ) -> Done | Refused | Unknown:
        last = await self._review_returned(last, deadline, has_lines=False, is_confirm=is_confirm)
        if last.kind == "ok":
            return Done(_hold(last.body), last.replayed)
        doubt = doubt or last.kind == "unanswered"
        # With `reacquire`, a copy that is still in transit can sell an expired hold.
        reacquires = call.body and call.body.get("reacquire")
        final = last.is_final() or (last.slug == "hold-expired" and not reacquires)
        # A copy leaves the same choice open.
        final = final or last.slug == "choice-required"
        return Unknown(call.key or "", last.detail) if doubt and not final else last.refusal()

    async def _review_returned(
        self, last: _Attempt, deadline: float, has_lines: bool, is_confirm: bool = False
    ) -> _Attempt:
        """Corrects a `hold-released` for a cart whose lines may still be sold.

        A node can give that answer, with a hold that does not show that it is a cart.
        """
        hold = last.body.get("hold") or {}
        if last.slug != "hold-released" or hold.get("state") != "returned":
            return last
        whole = await self._read_hold(hold, deadline)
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

    async def _read_hold(self, hold: Json, deadline: float) -> Json | None:
        call = _Call("GET", f"/v1/holds/{_segment('id', hold['id'])}", resolves_doubt=True)
        read, _ = await self._call(call, deadline)
        return read.body if read.kind == "ok" else None

    async def _checked_call(self, call: _Call, deadline: float) -> tuple[_Attempt, bool]:
        early = _early_refusal(call.body or {})
        return (early, False) if early else await self._call(call, deadline)

    async def _call(self, call: _Call, deadline: float) -> tuple[_Attempt, bool]:
        poll = _LONG_POLL.fullmatch(call.path)
        if wait := int(poll[2]) / 1000 if poll else 0:
            call = replace(call, wait_ends=time.monotonic() + wait)
        idempotent = call.method == "GET" or call.key is not None or call.is_repeatable
        sender = self._sender(call, None)
        return await self._retry(call, sender, deadline + wait, idempotent)

    async def _retry(
        self, call: _Call, attempt: _Sender, deadline: float, idempotent: bool = True
    ) -> tuple[_Attempt, bool]:
        """Returns the last attempt, and whether any attempt went unanswered."""
        last, doubt, pause = _Attempt("retry", "no time was left for an attempt"), False, 0.01
        nodes_left = len(self._nodes)
        token_refusal: _Attempt | None = None
        # The last temporary problem that a node has reported. It says more than a dead node does.
        answer = ""
        avoid: set[int] = set()
        # The nodes whose last attempt says nothing about the token.
        silent: set[int] = set()
        time_to_answer = min((deadline - time.monotonic()) / 4, self._attempt_timeout)
        while time.monotonic() + 0.002 < deadline:
            # A call that is in doubt loses nothing by a late attempt.
            goes_first = doubt or call.resolves_doubt
            send_by = deadline if goes_first else deadline - time_to_answer
            turn = _Turn(deadline, send_by, goes_first, frozenset(avoid), idempotent)
            with self._reserve.counting(call):
                last = await attempt(turn)
            doubt = doubt or last.kind == "unanswered" or last.is_foreign
            is_temporary = last.kind in ("retry", "unanswered")
            if is_temporary and "type" in last.body:
                answer = last.detail
            elif is_temporary and answer:
                last = replace(last, detail=f"{answer} (then {last.detail})")
            if last.kind == "unanswered" and not idempotent:
                break
            if last.node is None:
                if time.monotonic() + 0.002 >= send_by:
                    break
            elif last.lacks_token():
                token_refusal = last
                avoid.add(last.node)
            elif last.kind in ("ok", "refused"):
                self._budget.earn()
                break
            elif "type" in last.body and last.body.get("reason") != "access-stale":
                silent.discard(last.node)
            else:
                silent.add(last.node)
            if token_refusal and len(avoid | silent) == len(self._nodes):
                return token_refusal, doubt
            wait = 0.5 if last.back_off else 0
            if last.retry_after_s and time.monotonic() + last.retry_after_s >= deadline:
                nodes_left -= 1
                if last.limits_every_node() or nodes_left == 0:
                    break
            elif last.retry_after_s and last.limits_every_node():
                wait = last.retry_after_s
            # The shared generator may have the same seed in every worker.
            wait += random.SystemRandom().uniform(0, pause)
            left = deadline - time.monotonic()
            wait = max(wait, self._relief(call, last, left))
            await self._sleep(max(0, min(wait, left)))
            pause = min(pause * 2, 0.5)
        return last, doubt

    def _relief(self, call: _Call, last: _Attempt, left: float) -> float:
        """Charges a retry to the budget. Returns the least pause that the cluster gets before it.

        The pause leaves half of the time that is `left`, so that a slowed call still tries shortly
        before its end. A paused item is no overload, and must not use up the tokens of others.
        """
        is_free = call.is_urgent() or last.body.get("type") == "/problems/item-paused"
        jitter = random.SystemRandom().uniform(1, 2)
        if not is_free and not self._budget.take():
            return min(_SLOWED_PAUSE_SECONDS * jitter, max(left / 2, _LAST_PAUSE_SECONDS))
        return min(_SILENT_PAUSE_SECONDS * jitter, left / 2) if last.is_silent else 0

    def _sender(self, call: _Call, operation: Json | None) -> _Sender:
        """Returns a function that makes one attempt. In a batch, the call is `operation`."""
        if operation is None or len(json.dumps(operation)) > _BATCHED_BYTES_MAX:
            return lambda turn: self._send(call, turn)
        return lambda turn: self._submit(_Queued(operation, call, turn, call.subject()))

    async def _submit(self, own: _Queued) -> _Attempt:
        if own.turn.avoid:
            return await self._send(own.call, own.turn)
        if not await self._join_batch(own):
            return _UNSENT
        return own.result or await self._send(own.call, own.turn)

    def _without_late(self, members: list[_Queued]) -> list[_Queued]:
        """Returns the attempts that may share a batch, and ends the others as not sent."""
        now = time.monotonic()
        ample = min(self._attempt_timeout, self._timeout / 4)
        left = {it: min(max(it.turn.deadline - now, 0), ample) for it in members}
        least = _TIMELY_SHARE * max(left.values())
        for queued in members:
            if left[queued] < least:
                queued.result = _UNSENT
        return [it for it in members if left[it] >= least]

    async def _send_batch(self, batch: _Batch) -> None:
        """Makes one attempt for all operations, and gives each its result."""
        members = self._without_late(batch.members)
        if len(members) == 1:
            members[0].result = await self._send(members[0].call, members[0].turn)
            return
        body = {"operations": [it.operation for it in members]}
        call = _Call("POST", _HOLDS_BATCH, body, is_marked_urgent=members[0].call.is_urgent())
        if len(batch.subjects) == 1:
            call = replace(call, names=batch.subjects[0])
        else:
            latency = min(self._latencies, default=0)
            extra = _SECONDS_PER_SUBJECT * len(batch.subjects) + _LATENCY_FACTOR * latency
            call = replace(call, answer_within=_MIXED_SECONDS_MIN + extra)
        turn = _Turn(
            min(queued.turn.deadline for queued in members),
            min(queued.turn.send_by for queued in members),
            any(queued.turn.goes_first for queued in members),
        )
        whole = await self._send(call, turn)
        if whole.kind != "ok" or whole.node is None:
            is_limited = whole.slug == "too-many-requests"
            for queued in members:
                # A body limit or a proxy's list of routes may let single calls pass.
                # A tenant's limit keeps a part for confirms, which a mixed batch cannot use.
                is_spared = is_limited and queued.operation["op"] == "confirm"
                queued.result = None if whole.kind == "refused" or is_spared else whole
            return
        results = [_batch_result(it.call, whole, at, "hold") for at, it in enumerate(members)]
        if not any(result.is_stalled() for result in results):
            self._record_latency(whole.seconds)
        for queued, own in zip(members, results, strict=True):
            result = self._steer(queued.call, whole.node, own)
            # Only the answer to a single call has `Retry-After`.
            queued.result = None if result.slug == "too-many-requests" else result

    async def _send(self, call: _Call, turn: _Turn) -> _Attempt:
        """Makes one attempt. Its time begins, and its node is chosen, when it leaves the queue."""
        async with self._slot(call, turn) as has_slot:
            if not has_slot:
                return _UNSENT
            now, subject = time.monotonic(), call.subject()
            stall = self._stalls.find(subject)
            node = self._first_choice(call, turn, stall)
            until = min(turn.deadline, now + self._attempt_timeout)
            if call.wait_ends is not None:
                # A retry waits only for the rest of the time.
                wait = max(call.wait_ends - now, 0)
                path = _LONG_POLL.sub(rf"\g<1>{round(wait * 1000)}\g<3>", call.path)
                call, until = replace(call, path=path), until + wait
            left_ms = min(max(int(min(until - now, call.answer_within) * 1000), 1), 30_000)
            headers = self._headers | {"holdfast-deadline-ms": str(left_ms)}
            if call.key is not None:
                headers["idempotency-key"] = call.key
            if call.if_match is not None:
                headers["if-match"] = call.if_match
            if call.is_urgent() and call.may_place():
                # A balancer sees no body, and would count the request as a new placement.
                headers["holdfast-urgent"] = "true"
            while node in turn.avoid:
                node = self._current = (node + 1) % len(self._nodes)
                if stall:
                    stall.node = node
            watch = None
            if turn.is_repeatable and call.wait_ends is None and len(self._nodes) > 1:
                # A stall often means that a node has vanished, and this may be the one.
                watch = _Watch(node, now, now if stall else now + self._patience, until)
            last = await self._ask(node, call, headers, until, watch)
            seconds = time.monotonic() - now
            if not last.is_failure() and self._pool(node).serves_urgent_calls():
                liveness = self._liveness[node]
                liveness.served_at = max(liveness.served_at, now)
            if call.path == _HOLDS_BATCH and last.kind == "ok":
                # Only the operations' own results say how the node has served them.
                return replace(last, node=node, seconds=seconds)
            if subject and call.method == "POST" and last.is_decided():
                self._record_latency(seconds)
            return self._steer(call, node, last)

    def _first_choice(self, call: _Call, turn: _Turn, stall: _Stall | None) -> int:
        """Returns the node whose turn it is, unless an urgent call has a connection to another.

        Shed placements move the rotation on, to nodes that may accept no connection.
        """
        due = stall.node if stall else self._current
        count = len(self._nodes)
        if count == 1 or not call.is_urgent():
            return due
        avoid = turn.avoid | {stall.reporter} if stall else turn.avoid
        rotation = [(due + step) % count for step in range(count)]
        serving = [it for it in rotation if it not in avoid and self._liveness[it].is_serving()]
        with_idle = [it for it in serving if self._pool(it).has_idle("urgent")]
        return (with_idle or serving or [due])[0]

    async def _ask(
        self, node: int, call: _Call, headers: Mapping[str, str], until: float, watch: _Watch | None
    ) -> _Attempt:
        """Transmits a request, and notes whether the node has answered."""
        liveness = self._liveness[node]
        sent_at = time.monotonic()
        last = await self._transmit(node, call, headers, until, watch)
        now = time.monotonic()
        if not last.is_silent:
            liveness.answered_at = now
        elif liveness.answered_at < sent_at and now >= min(sent_at + _TIMEOUT_SECONDS_MIN, until):
            liveness.timed_out_at = now
            if call.is_urgent():
                liveness.failed_at = now
            # Each of them could cost another timeout. An ordinary call leaves the reserve, because
            # it may only have waited for an overloaded node to accept its connection.
            self._close_idle(node, call.lane())
        return last

    async def _has_vanished(self, watch: _Watch) -> bool:
        """Returns whether a waiting attempt should leave its node. It may first send two probes.

        A machine that vanishes sends no reset. A shorter timeout would also repeat the calls of a
        node that is only slow. So an attempt leaves only if its node has answered nothing since it
        was sent, not even a probe, while the next node answers one. An overloaded node can look
        the same, so probing and leaving each need a spare token.
        """
        own = self._liveness[watch.node]
        if own.answered_at > watch.sent_at:
            return False
        now = time.monotonic()
        is_known = own.vanished_at > watch.sent_at
        is_due = watch.probe_at <= now <= watch.until - self._patience
        is_probed = own.probed_at > min(watch.sent_at, now - self._patience)
        if is_due and not is_known and not is_probed and self._budget.take_spare():
            own.probed_at = now
            if await self._answers_probe(watch.node, now + self._patience):
                return False
            until = min(time.monotonic() + self._patience, watch.until)
            if await self._answers_probe(self._following(watch.node), until):
                own.vanished_at = time.monotonic()
        return own.vanished_at > watch.sent_at > own.answered_at and self._budget.take_spare()

    async def _answers_probe(self, node: int, until: float) -> bool:
        return not (await self._ask(node, _PROBE, {}, until, None)).is_silent

    def _following(self, node: int) -> int:
        """Returns the next node of the rotation, and skips those that have just timed out."""
        count = len(self._nodes)
        for step in range(1, count):
            if not self._liveness[(node + step) % count].is_suspect():
                return (node + step) % count
        return (node + 1) % count

    def _record_latency(self, seconds: float) -> None:
        self._latencies = (*self._latencies, seconds)[-_LATENCIES_KEPT:]

    def _steer(self, call: _Call, node: int, attempt: _Attempt) -> _Attempt:
        """Chooses the nodes for later attempts. Returns the attempt with its node.

        A stall moves only its own subject, because the node may serve all others and the next one
        may be dead. The others follow once another node decides that subject.
        """
        is_failing = attempt.is_failure()
        subject = call.subject()
        stall = self._stalls.find(subject)
        is_stalled = bool(subject) and attempt.is_stalled()
        if is_failing and not is_stalled and self._deters_urgent_calls(call, node, attempt):
            self._liveness[node].failed_at = time.monotonic()
        if is_stalled:
            stall = self._stalls.add(subject, stall.node if stall else node, reporter=node)
        elif is_failing and self._current == node:
            self._current = self._following(node)
        elif stall and attempt.is_decided():
            self._current = node
        if is_failing and stall and stall.node == node:
            stall.node = self._following(node)
        return replace(attempt, node=node)

    def _deters_urgent_calls(self, call: _Call, node: int, failure: _Attempt) -> bool:
        """Returns false for the failures of an overloaded node that still serves urgent calls."""
        if not call.is_urgent():
            return not (failure.is_silent or failure.back_off)
        is_failed_dial = failure.is_silent and failure.kind == "retry"
        return not (is_failed_dial and self._pool(node).serves_urgent_calls())


async def _awaited(result: object) -> object:
    return await result if inspect.isawaitable(result) else result


def _is_lasting(refused: Refused) -> bool:
    awaits_upgrade = refused.problem.get("reason") == "schema-version"
    return refused.problem.get("status") in _LASTING and not awaits_upgrade


def _verdict(last: _Attempt, key: str) -> Done | Refused | Unknown:
    """Judges a call that may have been made before, and may be made again."""
    if last.kind == "ok":
        return Done(_hold(last.body), last.replayed)
    refused = last.refusal()
    return refused if last.ends_key() or _is_lasting(refused) else Unknown(key, last.detail)


def _pending(result: Refused | Unknown) -> Pending:
    reason = result.reason if isinstance(result, Refused) else "outcome-unknown"
    return Pending(reason, result.detail)


def _overdue() -> Refused:
    return Refused("overdue", "the time for the payment is over")


def _awaiting(hold: Hold) -> Pending:
    if hold.pay_by is None:
        return Pending("payment", "the payment has no result yet")
    detail = f"the payment is due by {hold.pay_by}; the deadline of its units is {hold.expires_at}"
    return Pending("payment", detail, hold.expires_at, hold.pay_by)


@dataclass
class _Checkout:
    """One run of a checkout. The key's hold is the only record of earlier runs.

    It charges only for held units. It refunds only after the key is void or its hold is released:
    both are final, so neither a request in transit nor another run can sell afterwards. An expiry
    is not final, because of renewals and late confirms.
    """

    client: _BaseClient
    placement: _Placement
    charge: Callable[[str, Hold], object]
    refund: Callable[[str], object]
    is_paid: bool
    is_first_try: bool
    # Each of these two reasons to place again counts once.
    refused_confirm: Refused | None = None
    has_voided: bool = False

    @property
    def _is_order(self) -> bool:
        return "order" in self.placement.scope

    @property
    def _is_new(self) -> bool:
        """Whether the key can have no payment, so that a refusal needs no verdict."""
        return self.is_first_try and not self.is_paid

    def _deadline(self) -> float:
        return time.monotonic() + self.client._timeout

    async def run(self) -> Sold | NotSold | Pending:
        last, doubt = await self._place()
        if last.kind == "ok":
            return await self._after_placed(_hold(last.body))
        refused, hold = last.refusal(), last.body.get("hold")
        if hold and refused.reason == "hold-confirmed":
            return await self._sold(hold)
        if hold and refused.reason in _ENDED:
            return await self._after_ended(hold, refused)
        if self._is_new and not doubt:
            return NotSold(refused.reason, refused.detail, refused.problem)
        # The key's payment may belong to a sale, perhaps one with other terms.
        if refused.reason in ("idempotency-key-reused", "hold-confirmed", "hold-expired"):
            return _pending(refused)
        if self._is_new or _is_lasting(refused):
            return await self._void(last)
        # An outage or a pause keeps the key: after a restore, its sale may yet be recorded.
        is_unknown = last.is_foreign or (doubt and not last.slug)
        return Pending("outcome-unknown", last.detail) if is_unknown else _pending(refused)

    async def _place(self) -> tuple[_Attempt, bool]:
        placement = replace(self.placement, is_paid=self.is_paid)
        if self.is_paid and self._is_order:
            placement = replace(placement, terms=placement.terms | {"reacquire": True})
        return await self.client._send_placement(placement, self._deadline())

    async def _end_key(self, call: _Call) -> tuple[_Attempt, bool]:
        """Sends a void or a release that is remembered like a sale, as an order's always is."""
        if not self._is_order:
            call = call.made_final()
        return await self.client._call(call, self._deadline())

    async def _void(self, last: _Attempt) -> Sold | NotSold | Pending:
        void, _ = await self._end_key(self.placement.void())
        result = await self.client._after_void(self.placement, last, void, self._deadline())
        if isinstance(result, Unknown):
            return _pending(result)
        if isinstance(result, Held):
            return await self._after_placed(result.hold)
        if void.kind == "ok" and (found := void.body.get("hold")):
            # Another run has placed the order meanwhile, and only a placement can renew it.
            if found["state"] == "expired" and self._is_order and not self.has_voided:
                self.has_voided = True
                return await self.run()
            return await self._after_ended(found, result)
        if self._is_new:
            return NotSold(result.reason, result.detail, result.problem)
        return await self._refund(result)

    async def _after_placed(self, hold: Hold) -> Sold | NotSold | Pending:
        if hold.state == "waiting":
            return Pending("waiting", "the hold is in the waiting list")
        if hold.state in ("expired", "released"):
            return Pending("unavailable", f"{hold.id} has just ended")
        if hold.state != "held":
            return Sold(hold)
        is_paid = self.is_paid or await _awaited(self.charge(self.placement.key, hold))
        if is_paid is None and hold.pay_in_ms == 0:
            return await self._cancel(hold.id, _overdue())
        if is_paid is None:
            return _awaiting(hold)
        self.is_paid = _flag("the result of charge", is_paid)
        if self.is_paid:
            return await self._confirm(hold.id)
        return await self._cancel(hold.id, Refused("declined", "the payment was declined"))

    async def _after_ended(self, shown: Json, refused: Refused) -> Sold | NotSold | Pending:
        problem = refused.problem
        hold = _hold(shown | {it: problem[it] for it in ("pay_by", "pay_in_ms") if it in problem})
        if hold.state == "waiting":
            return _pending(refused)
        if refused.reason != "hold-expired":
            return await self._cancel(hold.id, refused)
        if self.is_paid:
            if not (cause := self.refused_confirm):
                return await self._confirm(hold.id)
            has_cause = cause.reason not in ("not-found", "hold-expired")
            return await self._cancel(hold.id, cause if has_cause else refused)
        # `pay_within_ms` renews only for the call that would begin the payment.
        cannot_begin = "pay_within_ms" in self.placement.terms and "renewal_refused" in problem
        if hold.pay_in_ms and not cannot_begin:
            return _awaiting(hold)
        return await self._cancel(hold.id, _overdue() if hold.pay_in_ms == 0 else refused)

    async def _confirm(self, hold_id: str) -> Sold | NotSold | Pending:
        result = await self.client.confirm(hold_id, key=f"{hold_id}-confirm", reacquire=True)
        if isinstance(result, Done):
            return Sold(result.hold)
        if isinstance(result, Unknown) or not _is_lasting(result):
            return _pending(result)
        # A renewal may still get the units, or another run has renewed the order already.
        if self._is_order and not self.refused_confirm:
            self.refused_confirm = result
            return await self.run()
        return await self._cancel(hold_id, result)

    async def _cancel(self, hold_id: str, cause: Refused) -> Sold | NotSold | Pending:
        path = f"/v1/holds/{_segment('id', hold_id)}/release"
        call = _Call("POST", path, {}, f"{hold_id}-release")
        last, doubt = await self._end_key(call)
        result = await self.client._changed(call, last, doubt, self._deadline())
        if isinstance(result, Done):
            state = result.hold.state
        elif isinstance(result, Refused) and result.reason == "hold-confirmed":
            return await self._sold(result.problem["hold"])
        elif isinstance(result, Refused) and result.reason == "hold-released":
            state = result.problem["hold"]["state"]
        else:
            return _pending(result)
        if state == "returned":
            # The shop has taken the sale back, and has decided on the refund then.
            return NotSold(cause.reason, cause.detail, cause.problem)
        return await self._refund(cause)

    async def _sold(self, hold: Json) -> Sold | NotSold:
        # A problem omits the hold's units and lines.
        whole = await self.client._read_hold(hold, self._deadline()) or hold
        lines = whole.get("lines", [])
        back = [it for it in lines if it["state"] == "returned" and "replaced_by" not in it]
        if whole.get("order") and len(back) == whole.get("line_count"):
            return NotSold("returned", "every line of the order was returned", {})
        return Sold(_hold(whole))

    async def _refund(self, cause: Refused) -> NotSold:
        await _awaited(self.refund(self.placement.key))
        return NotSold(cause.reason, cause.detail, cause.problem)


class _BaseEvents(ABC):
    """A position in the events. It changes only after a read, so a failed read loses nothing."""

    cursor: str | None
    """Store this after you have handled an event or a page, and resume with it as `after`.

    It stays at a page's start until the page's last event, so a resumed reader may repeat some.
    """

    def __init__(
        self, after: str | None, item: str | None, types: Sequence[str] | None, follow: bool
    ) -> None:
        self._filter = _members(item=item)
        if types is not None:
            if not isinstance(types, list | tuple):
                raise TypeError(_wrong("types", 'a list like ["hold.confirmed"]', types))
            if not types:
                raise ValueError("types must not be empty; None reads all types")
            self._filter["type"] = ",".join(_text("each of types", it) for it in types)
        self.cursor = None if after is None else _text("after", after)
        self._follow = _flag("follow", follow)
        self._page = EventPage([], "", more=True)
        self._unread: deque[Event] = deque()
        self._closed = False

    @abstractmethod
    async def _read(self, query: Json) -> EventPage | None:
        """Runs `_read_events`. Returns `None` if `close` interrupts it."""

    async def _fill(self) -> bool:
        """Reads a page unless events are unread. Returns false at the end."""
        if not (self._closed or self._unread):
            if not (self._follow or self._page.more):
                return False
            if page := await self._read(self._filter | _members(after=self.cursor)):
                self._page, self._unread = page, deque(page.events)
        return not self._closed

    async def _next_event(self) -> Event | None:
        while await self._fill():
            event = self._unread.popleft() if self._unread else None
            if not self._unread:
                self.cursor = self._page.next
            if event:
                return event
        return None

    async def _next_page(self) -> EventPage | None:
        if not await self._fill():
            return None
        page, self.cursor = replace(self._page, events=list(self._unread)), self._page.next
        self._unread.clear()
        return page


class _SocketPool(_Pool["_Connection"]):
    """A pool whose threads wait on the client's lock."""

    def __init__(self, reserve: _Reserve, mutex: threading.RLock) -> None:
        super().__init__(reserve)
        self._mutex = mutex
        # Each signals that a connection has become idle, or that a dial has ended.
        self._vacancies = {lane: threading.Condition(mutex) for lane in _LANES}

    def reuse_or_dial(
        self, lane: _Lane, dial: Callable[[], _Connection], until: float
    ) -> _Connection:
        """Waits for an idle connection or for a turn to dial, whichever comes first."""
        ends = min(until, time.monotonic() + _DIAL_WAIT_SECONDS_MAX)
        with self._mutex:
            while not (connection := self.reuse(lane)) and not self.may_dial(lane):
                if (left := ends - time.monotonic()) <= 0:
                    raise TimeoutError(_CROWDED)
                self._vacancies[lane].wait(next(_slices(left)))
            if connection:
                return connection
            self.begin_dial(lane)
        try:
            connection = dial()
            return connection
        finally:
            with self._mutex:
                self.end_dial(lane, has_connected=connection is not None)

    def wake_next(self, lane: _Lane) -> None:
        self._vacancies[lane].notify()

    def _is_open(self, connection: _Connection) -> bool:
        """Returns false if the node has closed a connection. A request on it would be in doubt."""
        try:
            connection.sock.setblocking(False)
            # The method of a TLS socket takes no flags.
            socket.socket.recv(connection.sock, 1, socket.MSG_PEEK)
        except OSError as error:
            return isinstance(error, BlockingIOError)
        return False

    def _close(self, connection: _Connection) -> None:
        connection.close()


class _ProcessState:
    """The connections, lock and queues of a client, which two processes must never share."""

    def __init__(self, node_count: int, stalls: _Stalls, reserve: _Reserve) -> None:
        self.pid: int | None = os.getpid()
        mutex = threading.RLock()
        self.lock = threading.Condition(mutex)
        self.pools = [_SocketPool(reserve, mutex) for _ in range(node_count)]
        self.queues = {lane: _BatchQueue(stalls, lane) for lane in _LANES}
        _STATES.add(self)

    def wait_for(self, is_ready: Callable[[], bool], seconds: float) -> bool:
        """Returns false after `seconds`. The caller holds the lock."""
        return any(self.lock.wait_for(is_ready, timeout) for timeout in _slices(seconds))

    def wait_for_room(self, own: _Queued) -> bool:
        """Waits until `own` may leave or has left. Returns false if its time ends first.

        The caller holds the lock.
        """
        queue = self.queues[own.call.lane()]
        while not own.taken and (seconds := queue.seconds_to_room(own.subject)) > 0:
            left = own.turn.send_by - time.monotonic()
            if left <= 0:
                return False
            self.lock.wait(next(_slices(min(seconds, left))))
        return True

    def close_idle(self) -> None:
        for pool in self.pools:
            pool.close_idle()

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


def _slices(seconds: float) -> Iterator[float]:
    """Divides a wait into at least one timeout.

    Python runs signal handlers in the main thread, between its waits. A signal does not end a wait
    if it arrives just before it, or in another thread. One long wait would then delay Ctrl-C.
    """
    end = time.monotonic() + seconds
    is_main = threading.current_thread() is threading.main_thread()
    longest = _SLICE_SECONDS if is_main else _ATTEMPT_SECONDS_MAX
    while (left := end - time.monotonic()) > longest:
        yield longest
    yield max(left, 0)


def _transfer(sock: socket.socket, move: Callable[[Any], int], data: Any, seconds: float) -> int:
    """Sends or receives some bytes within `seconds`, and returns their number."""
    for timeout in _slices(seconds):
        # A timeout of 0 would raise other errors.
        sock.settimeout(max(timeout, 0.001))
        try:
            return move(data)
        except TimeoutError as error:
            # The kernel's own timeout has a number, and ends the connection.
            if error.errno:
                raise
    raise TimeoutError("timed out")


class _Reader(io.RawIOBase):
    """Reads a socket in slices. The socket's own file refuses every read after a timeout."""

    def __init__(
        self,
        sock: socket.socket,
        file: io.IOBase,
        seconds: float,
        has_vanished: Callable[[], bool] | None,
    ) -> None:
        # `file` keeps the socket open after `http.client` has closed the connection.
        self._sock, self._file, self._seconds = sock, file, seconds
        self._has_vanished = has_vanished

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        end = time.monotonic() + self._seconds
        while self._has_vanished and end - time.monotonic() > _WATCH_SECONDS:
            if (count := self._read_within(buffer, _WATCH_SECONDS)) is not None:
                return count
            if self._has_vanished():
                # The answer may have arrived during the probes.
                if (count := self._read_within(buffer, 0)) is not None:
                    return count
                raise TimeoutError(_VANISHED)
        return _transfer(self._sock, self._sock.recv_into, buffer, end - time.monotonic())

    def _read_within(self, buffer: Any, seconds: float) -> int | None:
        try:
            return _transfer(self._sock, self._sock.recv_into, buffer, seconds)
        except TimeoutError as error:
            if error.errno:
                raise
        return None

    def close(self) -> None:
        self._file.close()
        super().close()


class _Connection(http.client.HTTPConnection):
    """A connection that waits in `_slices`. Sending, and each read, may take `wait_seconds`."""

    wait_seconds = 0.0
    # Ends the wait for an answer early.
    has_vanished: Callable[[], bool] | None = None

    def send(self, data: Any) -> None:
        rest, end = memoryview(data), time.monotonic() + self.wait_seconds
        while rest:
            rest = rest[_transfer(self.sock, self.sock.send, rest, end - time.monotonic()) :]

    def response_class(  # type: ignore[override]
        self, sock: socket.socket, *arguments: Any, **options: Any
    ) -> http.client.HTTPResponse:
        response = http.client.HTTPResponse(sock, *arguments, **options)
        reader = _Reader(sock, response.fp, self.wait_seconds, self.has_vanished)
        response.fp = io.BufferedReader(reader)
        return response


class _TlsConnection(_Connection, http.client.HTTPSConnection):
    pass


class _Interrupted(Exception):
    """`_SocketClient.interrupt` has ended the call."""


class _SocketClient(_BaseClient):
    """Waits by blocking the calling thread, so its coroutines never suspend."""

    def _reset(self) -> None:
        super()._reset()
        self._state = _ProcessState(len(self._nodes), self._stalls, self._reserve)
        self._last_socket: socket.socket | None = None
        self._interrupted = False

    def _check_callback(self, name: str, callback: object) -> None:
        super()._check_callback(name, callback)
        if inspect.iscoroutinefunction(callback):
            raise TypeError(f"{name} is async, so it needs holdfast.aio.AsyncClient")

    def _own_state(self) -> _ProcessState:
        state = self._state
        # A fork from C, as in uWSGI, runs no handler of `os.register_at_fork`.
        if state.pid != os.getpid():
            state.abandon()
            state = self._state = _ProcessState(len(self._nodes), self._stalls, self._reserve)
        return state

    def close(self) -> None:
        state = self._own_state()
        with state.lock:
            state.close_idle()

    def interrupt(self) -> None:
        """Ends the call of a client that has only one caller, and all its later calls."""
        self._interrupted = True
        if self._last_socket:
            with suppress(OSError):
                # The method of a TLS socket would discard state that the reading thread uses.
                socket.socket.shutdown(self._last_socket, socket.SHUT_RDWR)

    def _slot(self, call: _Call, turn: _Turn) -> AbstractAsyncContextManager[bool]:
        # Each thread has at most one request in flight.
        return nullcontext(True)

    async def _sleep(self, seconds: float) -> None:
        # A signal handler may call `interrupt`, which therefore cannot use a `threading.Event`.
        end = time.monotonic() + seconds
        while not self._interrupted and (left := end - time.monotonic()) > 0:
            time.sleep(min(left, _SLICE_SECONDS))
        if self._interrupted:
            raise _Interrupted

    async def _join_batch(self, own: _Queued) -> bool:
        """Sends at once if there is room; otherwise the next sender takes all waiting callers."""
        state = self._own_state()
        queue = state.queues[own.call.lane()]
        with state.lock:
            queue.add(own)
            has_turn = False
            try:
                has_turn = state.wait_for_room(own)
            finally:
                if not has_turn and not own.taken:
                    queue.remove(own)
            if not has_turn:
                return False
            if own.taken:
                return state.wait_for(lambda: own.finished, math.inf)
            batch = queue.take(own)
        try:
            await self._send_batch(batch)
        finally:
            with state.lock:
                queue.finish(batch)
                state.lock.notify_all()
        return True

    async def _transmit(
        self, node: int, call: _Call, headers: Mapping[str, str], until: float, watch: _Watch | None
    ) -> _Attempt:
        url, state = self._nodes[node], self._own_state()
        pool = state.pools[node]
        lane = call.lane()
        # A blocking dial cannot be watched, so a probe that is due goes first.
        if watch and not pool.has_idle(lane) and await self._has_vanished(watch):
            return _Attempt("retry", f"{url.netloc}: {_VANISHED}", is_silent=True)
        try:
            connection = pool.reuse_or_dial(lane, lambda: self._connect(url, until), until)
        except OSError as error:
            return _Attempt("retry", f"{url.netloc}: {error}", is_silent=True)
        if watch:
            connection.has_vanished = lambda: self._should_leave(watch, connection)
        self._last_socket = connection.sock
        is_reusable = False
        try:
            if self._interrupted:
                raise _Interrupted
            connection.wait_seconds = max(until - time.monotonic(), 0) + _GRACE_SECONDS
            connection.request(call.method, url.path + call.path, call.data(), headers)
            response = connection.getresponse()
            text = response.read(_ANSWER_BYTES_MAX)
            is_reusable = response.isclosed() and not response.will_close
        except (OSError, http.client.HTTPException) as error:
            return _Attempt("unanswered", f"{url.netloc}: {error}", is_silent=True)
        finally:
            connection.has_vanished = None
            with state.lock:
                pool.give_back(connection, is_reusable)
        return _answer(call, response.status, text, response.getheader)

    def _should_leave(self, watch: _Watch, connection: _Connection) -> bool:
        has_vanished = _finish(self._has_vanished(watch))
        # A probe has used another socket.
        self._last_socket = connection.sock
        return has_vanished or self._interrupted

    def _pool(self, node: int) -> _SocketPool:
        return self._own_state().pools[node]

    def _close_idle(self, node: int, lane: _Lane) -> None:
        state = self._own_state()
        with state.lock:
            state.pools[node].close_idle(lane)

    def _connect(self, url: SplitResult, until: float) -> _Connection:
        timeout = min(max(until - time.monotonic(), 0.001), _CONNECT_SECONDS_MAX)
        connection = (
            _TlsConnection(url.netloc, timeout=timeout, context=self._tls)
            if self._tls
            else _Connection(url.netloc, timeout=timeout)
        )
        connection.connect()
        return connection


def _finish(work: Awaitable[_T]) -> _T:
    """Runs a coroutine of `_SocketClient`, which ends in its first step."""
    try:
        next(work.__await__())
    except StopIteration as end:
        return cast(_T, end.value)
    raise AssertionError("a blocking call was suspended")


def _blocking(
    call: Callable[Concatenate[_BaseClient, _P], Awaitable[_T]],
) -> Callable[Concatenate[Client, _P], _T]:
    """Returns the method of `Client` that has the parameters, result and text of `call`."""

    @functools.wraps(call)
    def method(self: Client, /, *args: _P.args, **kwargs: _P.kwargs) -> _T:
        return _finish(call(self._sockets, *args, **kwargs))

    return method


def _iterating(
    call: Callable[Concatenate[_BaseClient, _P], AsyncIterator[_T]],
) -> Callable[Concatenate[Client, _P], Iterator[_T]]:
    """Like `_blocking`, for a list."""

    def each_of(source: AsyncIterator[_T]) -> Iterator[_T]:
        with suppress(StopAsyncIteration):
            while True:
                yield _finish(anext(source))

    @functools.wraps(call)
    def method(self: Client, /, *args: _P.args, **kwargs: _P.kwargs) -> Iterator[_T]:
        return each_of(call(self._sockets, *args, **kwargs))

    shown = inspect.signature(call)
    result = shown.return_annotation.removeprefix("Async")
    vars(method)["__signature__"] = shown.replace(return_annotation=result)
    return method


class Events(_BaseEvents):
    """The iterator that `Client.events` returns. It has a connection of its own."""

    def __init__(self, sockets: _SocketClient, *arguments: Any) -> None:
        super().__init__(*arguments)
        self._sockets = copy.copy(sockets)
        self._sockets._reset()

    def __iter__(self) -> Events:
        return self

    def __next__(self) -> Event:
        if event := _finish(self._next_event()):
            return event
        raise StopIteration

    def pages(self) -> Iterator[EventPage]:
        """Yields whole pages, also empty ones, so that a quiet reader can store its cursor."""
        while page := _finish(self._next_page()):
            yield page

    def close(self) -> None:
        """Ends the iteration at once. Another thread or a signal handler may call it."""
        self._closed = True
        self._sockets.interrupt()
        self._sockets.close()

    def __enter__(self) -> Events:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    async def _read(self, query: Json) -> EventPage | None:
        page = None
        try:
            with suppress(_Interrupted):
                page = await self._sockets._read_events(query, self._follow)
            return page
        finally:
            if self._closed or not (page and (self._follow or page.more)):
                self._sockets.close()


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
        self._sockets = _SocketClient(
            nodes,
            token=token,
            tenant=tenant,
            ca_file=ca_file,
            timeout=timeout,
            attempt_timeout=attempt_timeout,
        )

    place = _blocking(_BaseClient.place)
    place_or_wait = _blocking(_BaseClient.place_or_wait)
    place_order = _blocking(_BaseClient.place_order)
    checkout = _blocking(_BaseClient.checkout)
    record_sale = _blocking(_BaseClient.record_sale)
    record_order = _blocking(_BaseClient.record_order)
    confirm = _blocking(_BaseClient.confirm)
    extend = _blocking(_BaseClient.extend)
    release = _blocking(_BaseClient.release)
    return_units = _blocking(_BaseClient.return_units)
    change = _blocking(_BaseClient.change)
    ship = _blocking(_BaseClient.ship)
    stock = _blocking(_BaseClient.stock)
    count = _blocking(_BaseClient.count)
    set_allowance = _blocking(_BaseClient.set_allowance)
    adjust = _blocking(_BaseClient.adjust)
    set_total = _blocking(_BaseClient.set_total)
    adjust_many = _blocking(_BaseClient.adjust_many)
    adjust_together = _blocking(_BaseClient.adjust_together)
    move = _blocking(_BaseClient.move)
    movements = _blocking(_BaseClient.movements)
    get_hold = _blocking(_BaseClient.get_hold)
    get_item = _blocking(_BaseClient.get_item)
    put_item = _blocking(_BaseClient.put_item)
    order_book = _blocking(_BaseClient.order_book)
    put_order_book = _blocking(_BaseClient.put_order_book)
    pause_item = _blocking(_BaseClient.pause_item)
    resume_item = _blocking(_BaseClient.resume_item)
    close_item = _blocking(_BaseClient.close_item)
    cancel_item = _blocking(_BaseClient.cancel_item)
    return_sales = _blocking(_BaseClient.return_sales)
    delete_item = _blocking(_BaseClient.delete_item)
    put_section = _blocking(_BaseClient.put_section)
    sections = _blocking(_BaseClient.sections)
    units = _blocking(_BaseClient.units)
    availability = _blocking(_BaseClient.availability)
    list_tenants = _blocking(_BaseClient.list_tenants)
    delete_tenant = _blocking(_BaseClient.delete_tenant)
    free_tenant = _blocking(_BaseClient.free_tenant)
    request = _blocking(_BaseClient.request)
    exchange = _blocking(_BaseClient.exchange)
    list_items = _iterating(_BaseClient.list_items)
    list_stock = _iterating(_BaseClient.list_stock)
    list_holds = _iterating(_BaseClient.list_holds)
    holds_of = _iterating(_BaseClient.holds_of)
    list_orders = _iterating(_BaseClient.list_orders)
    find_orders = _iterating(_BaseClient.find_orders)
    orders_to_ship = _iterating(_BaseClient.orders_to_ship)
    list_unshipped = _iterating(_BaseClient.list_unshipped)
    list_sales = _iterating(_BaseClient.list_sales)
    list_paid_orders = _iterating(_BaseClient.list_paid_orders)
    sales_report = _iterating(_BaseClient.sales_report)
    list_movements = _iterating(_BaseClient.list_movements)
    list_adjustments = _iterating(_BaseClient.list_adjustments)
    walk = _iterating(_BaseClient.walk)

    def events(
        self,
        *,
        after: str | None = None,
        item: str | None = None,
        types: Sequence[str] | None = None,
        follow: bool = True,
    ) -> Events:
        """Iterates over the events after a cursor, after `"now"`, or from the oldest one kept.

        With `follow`, it waits for new events and outlasts any outage. Without, it ends at the
        newest. A refusal, such as `cursor-expired`, raises `HoldfastError`.
        """
        return Events(self._sockets, after, item, types, follow)

    def close(self) -> None:
        """Closes the idle connections."""
        self._sockets.close()

    def __enter__(self) -> Client:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
