"""A shop that makes reads expensive, and a call of each GET route on it."""

import json
from collections.abc import Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from itertools import islice
from typing import Any
from urllib.request import Request

import servers
from grown_shop import order_of, send_batch
from servers import Cluster, Failure
from shops import BATCH, STOCK, import_catalogue

Json = dict[str, Any]

# The queries of a route. Each filter matches little, so that a node searches as far as it can.
QUERIES = {
    "/admin/v1/limits": ["", "unshipped=true"],
    "/readyz": ["", "verbose"],
    "/v1/catalog": ["", "order=rate", "filter=low", "max_age_ms=0"],
    "/v1/events": ["", "item=rare", "type=hold.returned"],
    "/v1/holds": [
        "item=hot",
        "item=hot&state=released",
        "item=hot&state=expired",
        "item=hot&unshipped=true",
        "item=opera&unit=stalls.A.1",
        "buyer=b1",
        "unshipped=true",
    ],
    "/v1/items/{item}/adjustments": ["", "reason=theft"],
    "/v1/items/{item}/availability": ["", "consistency=linearizable"],
    "/v1/orders": [
        "reference=o1",
        "unshipped=true",
        "limit=100",
        "state=held",
        "state=released",
        "item=hot",
    ],
    "/v1/receipts/{key}": ["order=true&buyer=b0"],
    "/v1/sales-history": ["", "item=hot"],
    "/v1/sales-report": ["day=2000-01-01&last_day=2999-01-01&zone=UTC"],
    "/v1/stock": ["", "order=busy", "prefix=sku-9", "includes=rare"],
}
# The item of the routes that do not concern `hot`.
ITEM_OF = {"draw": "sneaker", "sections": "opera", "units": "opera"}
PATH_VALUES = {
    "key": "key-0",
    "name": "absent",
    "operation": "1-1",
    "section": "stalls",
    "slug": "sold-out",
    "tenant": "default",
}


def send(url: str, method: str, path: str, body: Json) -> Any:
    """Makes a call that is safe to repeat."""
    data, headers = json.dumps(body).encode(), {"Content-Type": "application/json"}

    def attempt() -> Any:
        with servers.DIRECT.open(Request(url + path, data, headers, method=method)) as response:
            return json.load(response)

    return servers.retry(attempt)


def batches(entries: Iterable[Json]) -> Iterator[list[Json]]:
    rest = iter(entries)
    while batch := list(islice(rest, BATCH)):
        yield batch


def add_special_items(url: str, bundles: int) -> None:
    """Adds a hall, a draw, bundles, and the items `hot` and `rare`."""
    for item in ("hot", "rare"):
        send(url, "PUT", f"/v1/items/{item}", {"total": STOCK})
    send(url, "PUT", "/v1/items/opera", {"total": 0})
    rows = [{"row": row, "numbers": [1, 100]} for row in "ABCDEFGHIJKLMNOPQRST"]
    send(url, "PUT", "/v1/items/opera/sections/stalls", {"rows": rows})
    sale = {"opens_at": "2200-01-01T00:00:00Z"}
    send(url, "PUT", "/v1/items/sneaker", {"total": 1, "draw": {"source": "dice"}, "sale": sale})

    def add_bundle(n: int) -> None:
        send(url, "PUT", f"/v1/items/kit-{n}", {"total": 1, "includes": [{"item": f"sku-{n}"}]})

    with ThreadPoolExecutor(8) as pool:
        list(pool.map(add_bundle, range(bundles)))


def add_orders(url: str, count: int) -> str:
    """Sells orders, every second one for `hot`, and ships nine in ten. Returns an unshipped one."""

    def order(n: int) -> Json:
        item = f"sku-{n}" if n % 2 else "hot"
        return order_of(item, f"b{n}") | {"key": f"key-{n}", "reference": f"o{n}"}

    ids: list[str] = []
    for batch in batches(map(order, range(count))):
        holds = send_batch(url, batch)
        send_batch(url, [{"op": "confirm", "hold": hold, "key": "pay"} for hold in holds])
        ids += holds
    for batch in batches({"op": "ship", "hold": it, "lines": True} for it in ids[: -count // 10]):
        send_batch(url, batch)
    # With an ended and an open hold, no counter of `hot` can spare a search.
    released, _ = send_batch(url, [order_of("hot", "gone"), order_of("hot", "slow")])
    send_batch(url, [{"op": "release", "hold": released, "key": "cancel"}])
    return ids[-2]


def add_adjustments(url: str, count: int) -> None:
    delivery = {"item": "hot", "delta": 1, "reason": "delivery"}
    for batch in batches(delivery | {"key": f"note-{n}"} for n in range(count)):
        answer = send(url, "POST", "/v1/adjustments:batch", {"adjustments": batch})
        if failed := [result for result in answer["results"] if result["status"] >= 300]:
            raise Failure(f"an adjustment failed: {failed[0]}")


def fill(cluster: Cluster, url: str, size: int) -> list[str]:
    """Adds `size` items and orders. Returns the calls of every GET route in the node's document."""
    import_catalogue(cluster, size, room=size // 100)
    add_special_items(url, size // 100)
    order = add_orders(url, size)
    add_adjustments(url, size // 10)
    with servers.DIRECT.open(f"{url}/openapi.json") as response:
        paths = json.load(response)["paths"]
    routes = [path for path, methods in paths.items() if "get" in methods]
    return [call for route in routes for call in calls_of(route, order)]


def calls_of(route: str, order: str) -> list[str]:
    item = next((item for part, item in ITEM_OF.items() if f"/{part}" in route), "hot")
    path = route.format(item=item, id=order if route.startswith("/v1/") else "1", **PATH_VALUES)
    return [f"{path}?{query}" if query else path for query in QUERIES.get(route, [""])]
