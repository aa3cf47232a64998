#!/usr/bin/env python3
"""Records one example of every call from temporary nodes, for the API reference.

Usage: PYTHONPATH=examples/strategies tests/tools/record_examples.py HOLDFAST_BINARY

The last call of an operation is its example. Within a tag, the reference lists the operations in
the order of these calls, after the five verbs of an order.
"""

import json
import re
import secrets
import socket
import sys
import time
from contextlib import ExitStack
from datetime import datetime, timedelta, timezone
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any
from urllib.error import HTTPError
from urllib.parse import quote, urlencode
from urllib.request import Request

from servers import DIRECT, Cluster, Failure, cluster, run_main, wait_until

TARGET = Path(__file__).parents[2] / "src/server/http/openapi/examples.json"
ENTRIES_MAX = 3
SCALARS_MAX = 10
LINES_MAX = 6
BUYER = "cus_8f3a"
# Small logs, and timers that keep the quorum on a busy machine.
SETTINGS = [
    "log.segment_bytes=4194304",
    "log.ballast_bytes=0",
    "raft.heartbeat_ms=250",
    "raft.election_min_ms=3000",
    "raft.election_max_ms=4000",
    "raft.pause_after_ms=2500",
]
HEADERS = {"idempotency_key": "Idempotency-Key", "if_match": "If-Match"}
PLACEHOLDERS = {
    r'"data_dir":"[^"]*"': '"data_dir":"/var/lib/holdfast"',
    r"http://127.0.0.1:\d+/holdfast": "https://shop.example.com/holdfast",
    r"(hft_[0-9a-z]{10}_)\w+": r"\1SECRET",
    r"hfj-[\w-]+": "hfj-SECRET",
    r"whsec_[\w+/=]+": "whsec_SECRET",
}


class Recorder:
    """Calls a node by operation id, and keeps each request with its response."""

    def __init__(self, url: str, examples: dict[str, Any]) -> None:
        self.url, self.examples = url, examples
        with DIRECT.open(f"{url}/openapi.json") as answer:
            paths = json.load(answer)["paths"]
        self.routes = {
            operation["operationId"]: (method.upper(), path, operation)
            for path, methods in paths.items()
            for method, operation in methods.items()
        }

    def at(self, url: str) -> "Recorder":
        return Recorder(url, self.examples)

    def unrecorded(self) -> "Recorder":
        return Recorder(self.url, {})

    def __call__(self, operation: str, body: Any = None, /, **values: Any) -> Any:
        """Sends `values` in the path, the headers or the query. Returns the response's body."""
        method, path, described = self.routes[operation]
        parameters = {HEADERS.get(name, name): value for name, value in values.items()}
        headers, query = {"Content-Type": "application/json"}, {}
        for name, value in parameters.items():
            text = value if isinstance(value, str) else json.dumps(value)
            if f"{{{name}}}" in path:
                path = path.replace(f"{{{name}}}", quote(text, safe=""))
            elif name in HEADERS.values():
                headers[name] = text
            else:
                query[name] = text
        url = f"{self.url}{path}?{urlencode(query)}".rstrip("?")
        data = None if body is None else json.dumps(body).encode()
        request, responses = Request(url, data, headers, method=method), {}
        # The page shows a call's 200 first, which may be that of a dry run or a replay.
        if "202" in described["responses"] and path.startswith("/admin/v1/nodes"):
            responses[200] = send(Request(f"{url}?dry_run=true", data, headers, method=method))[1]
        status, response = send(request)
        responses[status] = response
        if 200 not in responses and "200" in described["responses"]:
            responses.update([send(request)])
        if operation.startswith("batch_") and any("problem" in it for it in response["results"]):
            raise Failure(f"{operation}: {response}")
        self.examples.pop(operation, None)
        self.examples[operation] = {
            "operation": operation,
            "parameters": parameters,
            "request": body,
            "responses": shorten(responses),
        }
        return response


def send(request: Request, retries: int = 100) -> tuple[int, Any]:
    """Returns a success's status and body. Repeats a refusal of a cluster that is settling."""
    try:
        with DIRECT.open(request, timeout=30) as answer:
            return answer.status, decode(answer.headers.get_content_type(), answer.read())
    except HTTPError as error:
        problem = error.read().decode()
        if retries == 0 or not (error.code == 503 or "/problems/cluster-refused" in problem):
            raise Failure(f"{request.full_url}: {problem}") from error
    time.sleep(0.2)
    return send(request, retries - 1)


def decode(media_type: str, body: bytes) -> Any:
    if media_type == "application/json":
        return json.loads(body)
    if not media_type.startswith("text/"):
        return f"({len(body)} bytes of binary data)"
    lines = body.decode().splitlines(keepends=True)
    return "".join(lines[:LINES_MAX]) + ("…" if lines[LINES_MAX:] else "")


def shorten(value: Any) -> Any:
    """Cuts long lists and the OpenAPI document."""
    if isinstance(value, list) and value and isinstance(value[0], dict):
        return [shorten(entry) for entry in value[:ENTRIES_MAX]]
    if isinstance(value, list):
        return value[-SCALARS_MAX:]
    if not isinstance(value, dict):
        return value
    if "openapi" in value:
        info = {name: value["info"][name] for name in ("title", "version")}
        return {"openapi": value["openapi"], "info": info, "paths": {}}
    return {name: shorten(member) for name, member in value.items()}


def timestamp(hours_ahead: int = 0) -> str:
    return f"{datetime.now(timezone.utc) + timedelta(hours=hours_ahead):%Y-%m-%dT%H:%M:%SZ}"


def found(call: Recorder, urls: list[str]) -> str:
    """Creates a cluster with one shard, as `cluster init` does. Returns its id."""
    settings = {
        "shards": 1,
        "slots": 256,
        "tag_key": "0" * 32,
        "sweep_max": 512,
        "receipt_retention_ms": 86_400_000,
        "sold_retention_ms": 7_776_000_000,
    }
    cluster_id, members = secrets.token_hex(16), []
    for node, url in enumerate(urls, 1):
        identity = {"cluster_id": cluster_id, "node": node, "settings": settings}
        members.append({"node": node} | call.at(url)("adopt_node", identity))
    for url in urls:
        call.at(url)("begin_cluster", {"members": members})
    call("upgrade_cluster")
    call("readyz")
    return cluster_id


def sell_order(call: Recorder) -> None:
    call("put_item", {"total": 40}, item="shirt")
    call("put_item", {"total": 100}, item="mug")
    call("read_item", item="mug")
    call("list_items")
    lines = [{"item": "mug", "quantity": 2}, {"item": "shirt", "quantity": 1}]
    body = {"buyer": BUYER, "reference": "order-81", "lines": lines}
    placed = call("place_order", body, idempotency_key="order-81")
    order, mugs = placed["id"], placed["lines"][0]["id"]
    call("list_orders", reference="order-81")
    call("read_hold", id=order)
    call("extend_hold", {"ttl_ms": 900_000}, id=order, idempotency_key="extend-81")
    call("confirm_hold", {}, id=order, idempotency_key="pay-81")
    swap = {
        "returns": [{"item": "shirt", "quantity": 1, "restock": False}],
        "lines": [{"item": "shirt", "quantity": 1}],
    }
    changed = call("change_order", swap, id=order, idempotency_key="change-81")
    call("ship_hold", {it: changed[it] for it in ("line_count", "unit_count")}, id=order)
    parcel = {"quantity": 1, "after_shipment": True}
    call("return_hold", parcel, id=mugs, idempotency_key="parcel-81")
    call("put_order_book", {"hold": {"ttl_ms": 900_000}})
    call("read_order_book")
    call("resume_order_book")
    call("read_availability", item="mug")
    call("list_stock")
    wait_until("the events", lambda: bool(call("list_events", item="mug", limit=3)["events"]))
    call("list_movements", item="mug")


def sell_holds(call: Recorder) -> None:
    body = {"quantity": 2, "buyer": BUYER, "reference": "cart-82"}
    hold = call("place_hold", body, item="mug", idempotency_key="cart-82")["id"]
    call("list_holds", item="mug", state="held")
    call("read_receipt", key="cart-82", item="mug", buyer=BUYER)
    call.unrecorded()("release_hold", {}, id=hold, idempotency_key="release-82")
    basket = {"buyer": BUYER, "lines": [{"item": "mug", "quantity": 2}]}
    order = call.unrecorded()("place_order", basket, idempotency_key="order-86")["id"]
    call("release_hold", {"reason": "basket emptied"}, id=order, idempotency_key="release-86")
    call("void_key", {"item": "mug", "buyer": BUYER}, key="cart-83")
    hold = call.unrecorded()("place_hold", {"quantity": 1}, item="mug", idempotency_key="84")["id"]
    place = {"op": "place", "key": "cart-85", "item": "mug", "quantity": 2, "buyer": BUYER}
    call("batch_holds", {"operations": [place, {"op": "confirm", "key": "pay-84", "hold": hold}]})


def keep_stock(call: Recorder) -> None:
    prepare = call.unrecorded()
    for item, total in [("lamp/berlin", 20), ("lamp/lyon", 0), ("poster", 0)]:
        prepare("put_item", {"total": total}, item=item)
    call("adjust_item", {"delta": 50, "reason": "delivery"}, item="mug", idempotency_key="note-46")
    changes = [{"item": "lamp/berlin", "delta": -5}, {"item": "lamp/lyon", "delta": 5}]
    call("adjust_items", {"reason": "van 12", "changes": changes}, idempotency_key="van-12")
    delivery = {"item": "mug", "key": "note-47", "delta": 5, "reason": "delivery"}
    revision = prepare("read_item", item="shirt")["revision"]
    count = {"item": "shirt", "key": "may", "on_hand": 38, "shipped": 1, "revision": revision}
    call("batch_adjustments", {"adjustments": [delivery, count]})
    call("batch_items", {"items": [{"item": "pin", "total": 200}, {"item": "flag", "total": 40}]})
    call("read_items", limit=1, availability="true")
    call("list_adjustments", item="mug")
    call("audit_item", item="mug")
    call("list_sold_out")
    call("read_catalog", limit=2)
    call("read_sales_history", item="mug")
    call("pause_item", item="mug")
    row = {"item": "mug", "key": "cart-86", "buyer": BUYER, "quantity": 2}
    call("check_sales", {"rows": [row]})
    call("record_sale", {"quantity": 2, "buyer": BUYER}, item="mug", idempotency_key="cart-86")
    order = {"buyer": BUYER, "reference": "order-87", "lines": [{"item": "mug", "quantity": 2}]}
    call("record_order", order, idempotency_key="order-87")
    call("record_refund", {"order": True, "buyer": BUYER}, key="order-88")
    call("resume_item", item="mug")
    call("close_item", item="poster")
    call("delete_item", item="poster", erase_sales="true")


def sell_tickets(call: Recorder) -> None:
    prepare = call.unrecorded()
    prepare("put_item", {"total": 0}, item="concert")
    section = {"category": "gold", "rows": [{"row": "A", "numbers": [1, 12]}]}
    call("put_section", section, item="concert", section="stalls")
    prepare("place_hold", {"quantity": 2}, item="concert", idempotency_key="cart-88")
    call("read_section", item="concert", section="stalls")
    call("list_sections", item="concert")
    call("read_units", item="concert")
    rules = {"total": 500, "limit_per_buyer": 2, "buyer_required": True}
    draw = {"sale": {"opens_at": timestamp(1)}, "draw": {"source": "drand round 5000000"}}
    prepare("put_item", rules | draw, item="final")
    call("set_draw_value", {"value": "5f0c9e41b7a2d836"}, item="final")
    call("read_draw", item="final", buyer=BUYER)
    call("reveal_draw_key", item="final")
    call.examples["reveal_draw_key"]["responses"][200]["key"] = "SECRET"


def call_off(call: Recorder) -> None:
    prepare = call.unrecorded()
    prepare("put_item", {"total": 800, "ships": False}, item="may-4")
    body = {"buyer": BUYER, "reference": "order-90", "lines": [{"item": "may-4", "quantity": 2}]}
    order = prepare("place_order", body, idempotency_key="order-90")["id"]
    prepare("confirm_hold", {}, id=order, idempotency_key="pay-90")
    call("cancel_item", item="may-4")
    call("list_sales", item="may-4")
    call("return_sales", {}, item="may-4")
    call("read_sales_report", day=timestamp()[:10], zone="UTC")


def spread_stock(call: Recorder, other: Recorder) -> None:
    """Records layouts on `other`, which has several shards, and a link to that cluster."""
    prepare = other.unrecorded()
    regions = {"eu": {"quota": 50}, "us": {"quota": 50}}
    rules = {"total": 100, "regions": regions, "local_regions": False}
    number = prepare("put_item", rules, item="ticket")["number"]
    wait_until(
        "the quotas",
        lambda: prepare("read_layout", item="ticket")["regions"]["us"]["available"] == 50,
    )
    wait_until("the stock", lambda: not prepare("read_layout", item="ticket")["in_transit"])
    revision = other("read_layout", item="ticket")["revision"]
    other("move_stock", {"from": 0, "to": 1, "quantity": 5}, item="ticket", idempotency_key="m-1")
    other("list_transfers", item="ticket")
    regions = {"eu": {"quota": 60, "floor": 10}, "us": {"quota": 40}}
    other("put_layout", {"regions": regions}, item="ticket", if_match=f'"{revision}"')
    other("read_item_operation", item="ticket", operation=f"{number}-1")
    other("collapse_item", item="ticket")
    prepare("put_item", {"total": 0}, item="mug")
    own, peer = (each("list_links", item="mug")["stock_id"] for each in (call, prepare))
    call("put_link", {"stock_id": own, "sent": 30}, item="mug", peer=peer)
    call("list_links", item="mug")


def configure(call: Recorder, shop: str) -> None:
    call("put_webhook", {"url": f"{shop}/holdfast", "type": "hold.expired"}, name="expiries")
    call("read_webhook", name="expiries")
    call("list_webhooks")
    call("remove_webhook", name="expiries")
    call("read_self")
    token = call("create_token", {"name": "checkout", "tenant": "shop", "scopes": ["sell"]})["id"]
    call("list_tokens")
    call("resume_token", token=token)
    call("revoke_token", token=token)
    call("put_tenant", {"calls_per_second": 5000, "buyer_attempts_per_minute": 30}, tenant="shop")
    call("read_tenant", tenant="shop")
    call("list_tenants")
    call("delete_tenant", tenant="shop")
    call("free_tenant", tenant="shop")
    call("read_access")
    call("put_access", {"mode": "open"})
    call("list_actions", limit=2)


def inspect(call: Recorder, cluster_id: str) -> None:
    for operation in ("livez", "readyz", "metrics", "index", "docs", "openapi", "list_problems"):
        call(operation)
    call("read_problem", slug="sold-out")
    for operation in ("read_cluster", "list_cluster_views", "read_digest", "read_limits"):
        call(operation)
    call("put_limits", {"items_per_shard": 1_000_000})
    call("read_history")
    call("give_up_volume", shard="0", volume="7")
    began = timestamp()
    call("read_backup")
    call("note_backup", {"cluster_id": cluster_id, "from": began})


def change_members(call: Recorder, empty: Recorder) -> None:
    def finish(started: Any) -> None:
        number = str(started["operation"]["id"])
        wait_until("the operation", lambda: call("read_operation", id=number)["state"] == "done")

    seat = call("list_nodes")["nodes"][1]
    address = {"peer_addr": seat["peer_addr"], "old_process_is_gone": True}
    call("confirm_node_address", address, id=str(seat["id"]))
    added = call("add_node", {"learner": True, "valid_ms": 3_600_000})
    machine = empty("accept_invitation", {"token": added["token"]})
    empty("accept_admission", call("join_cluster", machine))
    finish(added)
    for operation in ("promote_node", "drain_node", "undrain_node", "demote_node", "remove_node"):
        finish(call(operation, id="4"))
    replacement = call("replace_node", {"valid_ms": 3_600_000}, id="3")
    call("cancel_operation", id=str(replacement["operation"]["id"]))
    call("list_operations")
    call("list_shards")
    call("checkpoint_shard", shard="0")
    call("move_leader", {"node": 2}, shard="0")


def write(examples: dict[str, Any]) -> None:
    """Writes one line for each operation."""
    lines = (json.dumps(it, ensure_ascii=False, separators=(",", ":")) for it in examples.values())
    text = ",\n".join(lines)
    for pattern, placeholder in PLACEHOLDERS.items():
        text = re.sub(pattern, placeholder, text)
    TARGET.write_text(f"[\n{text}\n]\n", encoding="utf-8")


def main() -> None:
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    binary = str(Path(sys.argv[1]).resolve())
    with TemporaryDirectory() as folder, ExitStack() as stack:
        receiver = stack.enter_context(socket.create_server(("127.0.0.1", 0)))
        shop = f"http://127.0.0.1:{receiver.getsockname()[1]}"
        settings = [*SETTINGS, f"events.webhook_origins={shop}"]
        nodes = Cluster(binary, folder, "", [])
        urls = [stack.enter_context(nodes.empty_node(*settings)) for _ in range(4)]
        other = stack.enter_context(cluster(Path(folder), binary, *settings, shards=2, nodes=1))
        call = Recorder(urls[0], {})
        cluster_id = found(call, urls[:3])
        for record in (sell_order, sell_holds, keep_stock, sell_tickets, call_off):
            record(call)
        configure(call, shop)
        spread_stock(call, call.at(other.urls))
        inspect(call, cluster_id)
        change_members(call, call.at(urls[3]))
    # The second path of a call shows the example of its first.
    own = {name for name, (_, path, _) in call.routes.items() if "/v1/orders/{id}" not in path}
    if missing := own - call.examples.keys():
        raise Failure(f"add a call of {', '.join(sorted(missing))} to this script")
    write(call.examples)


if __name__ == "__main__":
    run_main(main)
