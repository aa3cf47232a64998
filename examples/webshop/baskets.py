"""Reads the lines of a request. A malformed one is refused before it is stored or paid for."""

import re
from collections.abc import Mapping, Sequence
from typing import Any

from holdfast import Client, Purchase

# A far larger quantity could make a surcharge overflow the database's integers.
QUANTITY_MAX = 1_000_000
# Holdfast's limits for a buyer or a reference, and for a time.
TEXT_BYTES_MAX = 128
TIME_MS_MAX = 60 * 86_400_000
CONTROL_CHARACTER = re.compile(r"[\x00-\x1f\x7f-\x9f]")

# The members that choose the units of a line.
CHOICES = {"quantity", "units", "region", "section", "category", "row", "adjacent"}
LINE_MEMBERS = {"item", "reference", *CHOICES}
FROM_MEMBERS = {"from", "reference", "quantity", "region"}
RETURN_MEMBERS = {"item", "hold", "quantity", "units", "after_shipment", "restock"}
ORDER_MEMBERS = {"buyer", "ttl_ms", "lines", "reference", "replaces"}
HOLD_MEMBERS = {"buyer", "ttl_ms", *LINE_MEMBERS}
WAITING_MEMBERS = {"buyer", "ttl_ms", "item", "reference", "quantity", "region", "wait_ms"}

BasketLine = Mapping[str, Any]


def lines_of(terms: Purchase) -> list[BasketLine]:
    """Returns the lines of an order. A single hold is its own line."""
    return [terms] if "item" in terms else list(terms["lines"])


def items_of(line: BasketLine) -> list[str]:
    """Returns the items that may serve a line."""
    return list(line["from"]) if "from" in line else [line["item"]]


def units_of(line: BasketLine) -> int:
    if "units" in line:
        return len(line["units"])
    return int(line.get("quantity", 1))


def check_purchase(terms: Purchase) -> None:
    """Raises `ValueError` for terms that the shop cannot price, or the client would never send."""
    if "buyer" not in terms:
        raise ValueError("a purchase needs a `buyer`")
    _check_either(terms, "item", "lines")
    if "item" in terms:
        _check_members(terms, WAITING_MEMBERS if "wait_ms" in terms else HOLD_MEMBERS)
    else:
        _check_members(terms, ORDER_MEMBERS)
        check_lines(terms["lines"])


def check_lines(lines: Sequence[BasketLine]) -> None:
    for line in lines:
        _check_either(line, "item", "from")
        _check_members(line, FROM_MEMBERS if "from" in line else LINE_MEMBERS)


def check_items(client: Client, lines: Sequence[BasketLine]) -> None:
    """Raises `ValueError` for an unknown item or region, for which Holdfast may give no verdict."""
    for line in lines:
        for name in items_of(line):
            _check_item(client, name, line.get("region"))


def _check_item(client: Client, name: str, region: str | None, is_part: bool = False) -> None:
    item = client.get_item(name)
    if item is None:
        raise ValueError(f"Holdfast has no item {name!r}")
    needs_region = len(item.regions) > 1 or (region is not None and not is_part)
    if needs_region and (region or "default") not in item.regions:
        raise ValueError(f"{name!r} needs a `region` from {sorted(item.regions)}")
    for part in item.includes or []:
        _check_item(client, part["item"], region, is_part=True)


def check_returns(returns: Sequence[BasketLine]) -> None:
    for returned in returns:
        _check_either(returned, "item", "hold")
        _check_either(returned, "quantity", "units")
        _check_members(returned, RETURN_MEMBERS)


def _check_either(given: BasketLine, one: str, other: str) -> None:
    if (one in given) == (other in given):
        raise ValueError(f"{given!r} needs either `{one}` or `{other}`, and not both")


def _check_members(given: BasketLine, members: set[str]) -> None:
    for name, value in given.items():
        if name not in members:
            raise ValueError(f"{given!r} cannot have `{name}`: use {sorted(members)}")
        if not _is_valid(name, value):
            raise ValueError(f"`{name}` cannot be {value!r}")


def _is_valid(name: str, value: object) -> bool:
    if value is None:
        return name in ("reference", "ttl_ms", "replaces")
    if name == "quantity":
        return type(value) is int and 1 <= value <= QUANTITY_MAX
    if name in ("ttl_ms", "wait_ms"):
        return type(value) is int and 0 <= value <= TIME_MS_MAX
    if name in ("adjacent", "after_shipment", "restock"):
        return isinstance(value, bool)
    if name == "lines":
        return isinstance(value, list) and all(isinstance(line, dict) for line in value)
    if name in ("from", "units"):
        return isinstance(value, list) and len(value) > 0 and all(map(_is_text, value))
    return _is_text(value)


def _is_text(value: object) -> bool:
    if not isinstance(value, str) or value != value.strip() or CONTROL_CHARACTER.search(value):
        return False
    return 1 <= len(value.encode()) <= TEXT_BYTES_MAX
