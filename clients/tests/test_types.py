"""Compares the members of the Python and TypeScript types with docs/openapi.json."""

import json
import subprocess
from typing import get_type_hints

import holdfast
from test_clients import HERE, OPENAPI

SCHEMAS = OPENAPI["components"]["schemas"]


def members(schema):
    if "$ref" in schema:
        return members(SCHEMAS[schema["$ref"].split("/")[-1]])
    return set(schema.get("properties", ())).union(*map(members, schema.get("allOf", ())))


SENT = {name: members(schema) for name, schema in SCHEMAS.items()}
# Both clients copy these members from an event's `data` to the event.
EVENT = SENT["Event"] | (SENT["HoldEvent"] - SENT["Hold"]) | {"revision", "hold", "adjustments"}
SHARED = {
    **{it: SENT[it] for it in ("Hold", "Item", "Movement", "OrderBook", "Row", "Section")},
    **{it: SENT[it] for it in ("Cancellation", "ItemSale", "SalesReportRow")},
    **{it: SENT[it] for it in ("Tenant", "TenantLimits")},
    "Adjustment": SENT["ItemAdjustment"],
    "EventPage": SENT["EventList"],
    "ItemDefinition": SENT["PutItem"],
    "MovementPage": SENT["MovementList"],
    # Only `detail=buckets` sends these two, and no typed call asks for it.
    "Stock": SENT["Availability"] - {"buckets", "regions"},
    "StockCause": SENT["StockCause"],
}


def test_python_types_have_the_members_of_the_document():
    own = "AdjustedItem", "BundlePart", "DrawSource", "HoldRules", "SaleWindow", "WaitingList"
    expected = SHARED | {it: SENT[it] for it in own}
    expected |= {"Event": EVENT, "Region": SENT["RegionSpec"]}
    assert {name: set(get_type_hints(getattr(holdfast, name))) for name in expected} == expected


def test_typescript_types_have_the_members_of_the_document():
    typescript = json.loads(subprocess.check_output(["node", HERE / "members.mjs"]))
    expected = SHARED | {f"{it}Data": SENT[it] for it in ("StockEvent", "ItemEvent")}
    expected["HoldfastEvent"] = EVENT
    assert {name: set(typescript[name]) for name in expected} == expected
