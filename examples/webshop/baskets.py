"""Reads the lines of a request. A malformed one is refused before it is stored or paid for."""

from collections.abc import Iterable, Mapping
from typing import Any

from holdfast import Purchase

QUANTITY_MAX = 2**53 - 1
# The members that choose the units of a line.
CHOICES = {"quantity", "units", "region", "section", "category", "row", "adjacent"}
LINE_MEMBERS = {"item", "from", "reference", *CHOICES}
RETURN_MEMBERS = {"item", "hold", "quantity", "units", "after_shipment", "restock"}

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
    if not isinstance(terms.get("buyer"), str):
        raise ValueError("a purchase needs a `buyer`")
    if ("item" in terms) == ("lines" in terms):
        raise ValueError("a purchase needs either `item` or `lines`, and not both")
    if "item" in terms:
        _check_quantity(terms)
    else:
        check_lines(terms["lines"], LINE_MEMBERS)


def check_lines(lines: Iterable[BasketLine], members: set[str]) -> None:
    """Raises `ValueError` for a line with other members than these, or with a wrong quantity."""
    for line in lines:
        if unknown := line.keys() - members:
            raise ValueError(f"a line cannot have {sorted(unknown)}: use {sorted(members)}")
        _check_quantity(line)


def _check_quantity(line: BasketLine) -> None:
    quantity = line.get("quantity", 1)
    if type(quantity) is not int or not 1 <= quantity <= QUANTITY_MAX:
        raise ValueError(f"a quantity must be a whole number from 1: got {quantity!r}")
