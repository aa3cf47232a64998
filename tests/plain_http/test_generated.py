"""Clients from openapi-generator compile, decode every answer, and sell on a real node."""

import json
import re
import shutil
import threading
import uuid
from datetime import datetime
from functools import cache
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.request import Request

import pytest
from generators import (
    DEBIAN_GO,
    DEBIAN_JARS,
    GUIDE,
    ROOT,
    build_go,
    build_java,
    driver,
    go_environment,
    operations_of,
    taught_options,
)
from servers import DIRECT, run

DOCUMENT = ROOT / "docs/openapi.json"
OPENAPI = json.loads(DOCUMENT.read_text())
SCHEMAS = OPENAPI["components"]["schemas"]
# Programs that were generated from this release's document must keep working.
RELEASED = "81781017"
TIMESTAMP = re.compile(r"\d{4}-\d\d-\d\dT\d\d:\d\d.*")
# Unlike a shop, the drivers build their requests from JSON. A batch then needs this option.
READS_BATCHES = ["-p", "useOneOfDiscriminatorLookup=true"]
BUILDS = {
    "go": (build_go, taught_options("go") + READS_BATCHES),
    "go with default options": (build_go, ["-g", "go"]),
    "java": (build_java, taught_options("java") + READS_BATCHES),
    "released go": (build_go, ["-g", "go", "-p", "enumClassPrefix=true"]),
}
TAUGHT = ["go", "java"]
NEW = [*TAUGHT, "go with default options"]

needed = [*DEBIAN_JARS, DEBIAN_GO / "src/gopkg.in/validator.v2"]
pytestmark = pytest.mark.skipif(
    not all([shutil.which("go"), shutil.which("javac"), *(path.exists() for path in needed)]),
    reason="install the packages that `languages` in .ci/run names",
)


@pytest.fixture(scope="module")
def built(tmp_path_factory):
    """A function that builds a client once, and returns its folder, document and command."""

    @cache
    def build(name):
        folder, document = tmp_path_factory.mktemp("client"), DOCUMENT
        if name == "released go":
            document = folder / "openapi.json"
            document.write_text(run("git", "show", f"{RELEASED}:docs/openapi.json", cwd=ROOT))
        builder, options = BUILDS[name]
        return folder, document, builder(document, folder, options)

    return build


@pytest.fixture
def client(built, request):
    _, document, command = built(request.param)
    with driver(command, document) as running:
        yield running


def with_clients(names):
    return pytest.mark.parametrize("client", names, indirect=True)


class Replay(BaseHTTPRequestHandler):
    """Gives the server's `answer` to any request, and keeps the request's body."""

    def do_GET(self):
        self.server.body = self.rfile.read(int(self.headers.get("content-length", 0)))
        status, answer = self.server.answer
        body = json.dumps(answer).encode()
        self.send_response(status)
        self.send_header("content-type", "application/json")
        self.send_header("content-length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    do_PUT = do_POST = do_DELETE = do_GET

    def log_message(self, *_):
        pass


@pytest.fixture
def replay():
    with ThreadingHTTPServer(("127.0.0.1", 0), Replay) as server:
        server.url = f"http://127.0.0.1:{server.server_port}"
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        yield server
        server.shutdown()


def meaning(value):
    """Removes what clients spell in their own way: absent members, and the digits of a time."""
    if isinstance(value, dict):
        members = {name: meaning(member) for name, member in value.items()}
        return {name: member for name, member in members.items() if member not in (None, [], {})}
    if isinstance(value, list):
        return [meaning(element) for element in value]
    if isinstance(value, str) and TIMESTAMP.fullmatch(value):
        whole, _, fraction = value.removesuffix("Z").partition(".")
        return datetime.fromisoformat(whole), fraction.rstrip("0")
    return value


def from_later_release(value, schema, has_new_values):
    """Returns an answer with a further member in each object, and perhaps new values of enums."""
    if "$ref" in schema:
        return from_later_release(value, SCHEMAS[schema["$ref"].split("/")[-1]], has_new_values)
    for choice in schema.get("oneOf", []) + schema.get("anyOf", []):
        if choice.get("type") != "null":
            return from_later_release(value, choice, has_new_values)
    if not schema.keys() & {"items", "properties", "additionalProperties", "enum"}:
        return value
    if isinstance(value, list):
        return [from_later_release(it, schema["items"], has_new_values) for it in value]
    if isinstance(value, dict):
        known, other = schema.get("properties", {}), schema.get("additionalProperties")
        # A member that the document lacks has no schema, and raises.
        schemas = {name: known[name] if known else other for name in value}
        later = {
            name: from_later_release(value[name], schemas[name], has_new_values) for name in value
        }
        return later | ({"added_later": {"units": 1}} if known else {})
    return "added-later" if has_new_values and value else value


def recordings():
    """Yields each recorded call with each of its JSON answers."""
    for name, operation in operations_of(OPENAPI).items():
        described = operation.description
        parameters = {
            it["name"]: it["example"] for it in described.get("parameters", []) if it["required"]
        }
        body = described.get("requestBody", {}).get("content", {}).get("application/json", {})
        for status, response in described["responses"].items():
            content = response.get("content", {}).get("application/json", {})
            if "example" in content and "$ref" in content["schema"]:
                yield name, parameters, body.get("example"), int(status), content


@with_clients(TAUGHT)
def test_every_recorded_request_is_encoded_and_every_answer_decoded(client, replay):
    calls = list(recordings())
    assert len(calls) > 100
    for name, parameters, body, status, content in calls:
        replay.answer = status, content["example"]
        _, decoded = client.call(replay.url, name, parameters, body)
        assert meaning(decoded) == meaning(content["example"]), name
        assert meaning(json.loads(replay.body or "null")) == meaning(body), name


@with_clients(NEW)
def test_members_of_a_later_release_are_accepted(client, replay):
    for name, parameters, body, status, content in recordings():
        body = {"operations": []} if name == "batch_holds" else body
        later = from_later_release(content["example"], content["schema"], has_new_values=False)
        replay.answer = status, later
        assert meaning(client.call(replay.url, name, parameters, body)[1]) == meaning(later), name


@with_clients(TAUGHT)
def test_values_of_a_later_release_are_accepted_with_the_taught_options(client, replay):
    states = set()
    for name, parameters, body, status, content in recordings():
        later = from_later_release(content["example"], content["schema"], has_new_values=True)
        replay.answer = status, later
        states.add(client.call(replay.url, name, parameters, body)[1].get("state"))
    assert "unknown_default_open_api" in states


class Tenant:
    """Calls a real node through a client, for a new tenant."""

    def __init__(self, client, url):
        self.client, self.url, self.name = client, url, uuid.uuid4().hex

    def call(self, status, name, body=None, key=None, **parameters):
        parameters["Holdfast-Tenant"] = self.name
        if key:
            parameters["Idempotency-Key"] = key
        answered, answer = self.client.call(self.url, name, parameters, body)
        assert answered == status, f"{name}: {answer}"
        return answer

    def assert_decodes(self, name, **parameters):
        """Compares a client's reading of a page with the page's own text and with the document."""
        operation = operations_of(OPENAPI)[name]
        url = self.url + operation.path.format(**parameters)
        with DIRECT.open(Request(url, headers={"Holdfast-Tenant": self.name})) as response:
            sent = json.load(response)
        content = operation.description["responses"]["200"]["content"]["application/json"]
        from_later_release(sent, content["schema"], has_new_values=False)
        decoded = self.call(200, name, **parameters)
        assert without_clock(meaning(decoded)) == without_clock(meaning(sent))
        return decoded


def without_clock(value):
    """Removes the members that change between two reads."""
    if isinstance(value, dict):
        moving = ("as_of", "age_ms", "next")
        return {name: without_clock(it) for name, it in value.items() if name not in moving}
    return [without_clock(it) for it in value] if isinstance(value, list) else value


def order_of(item, quantity):
    return {"buyer": "ann", "reference": "7", "lines": [{"item": item, "quantity": quantity}]}


@with_clients(NEW)
def test_client_sells_ships_and_takes_back(client, shop_node):
    shop = Tenant(client, shop_node[0])
    shop.call(201, "put_item", {"total": 3}, item="tea/größe 1")
    unpaid = shop.call(201, "place_order", order_of("tea/größe 1", 3), key="first")["id"]
    refusal = shop.call(409, "place_order", order_of("tea/größe 1", 1), key="second")
    assert refusal["type"] == "/problems/sold-out"
    # The calls without a body send `null`.
    shop.call(200, "extend_order", id=unpaid, key="more-time")
    assert shop.call(200, "release_order", id=unpaid, key="cancel")["state"] == "released"

    order = shop.call(201, "place_order", order_of("tea/größe 1", 2), key="third")["id"]
    assert shop.call(200, "confirm_order", id=order, key="pay")["state"] == "sold"
    more = {"lines": [{"item": "tea/größe 1", "quantity": 1}], "final": True}
    shop.call(200, "change_paid_order", more, id=order, key="more")
    assert shop.call(428, "ship_order", id=order)["reason"] == "counts"
    shop.call(200, "ship_order", {"line_count": 2, "unit_count": 3}, id=order)
    assert [line["shipped"] for line in shop.call(200, "read_order", id=order)["lines"]] == [2, 1]
    shop.call(200, "return_order", {"after_shipment": True}, id=order, key="back")
    assert shop.call(200, "read_availability", item="tea/größe 1")["available"] == 3


@with_clients(NEW)
def test_client_decodes_every_kind_of_event(client, shop_node):
    shop = Tenant(client, shop_node[0])
    shop.call(201, "put_item", {"total": 3}, item="mug")
    order = shop.call(201, "place_order", order_of("mug", 1), key="first")["id"]
    shop.call(200, "confirm_order", id=order, key="pay")
    shop.call(200, "adjust_item", {"delta": 5, "reason": "delivery"}, item="mug", key="in")
    kinds = {event["type"] for event in shop.assert_decodes("list_events")["events"]}
    assert kinds >= {"item.changed", "hold.placed", "hold.confirmed", "stock.changed"}


@with_clients(NEW)
def test_client_decodes_the_example_hall(client, shop_node):
    shop = Tenant(client, shop_node[0])
    shop.call(201, "put_item", {"total": 0}, item="opera")
    sections = json.loads((ROOT / "examples/hall.json").read_text())["sections"]
    boxes = {"section": "boxes", "rows": [{"row": "X", "names": ["07", "b"], "focus": "07"}]}
    for section in [*sections, boxes]:
        shop.call(201, "put_section", section, item="opera", section=section["section"])
    listed = shop.assert_decodes("list_sections", item="opera")["sections"]
    assert [row.get("focus") for row in listed[1]["rows"] + listed[3]["rows"]] == [1, 2, "07"]
    shop.assert_decodes("read_units", item="opera")


@with_clients(NEW)
def test_client_decodes_the_mark_of_a_draw(client, shop_node):
    shop = Tenant(client, shop_node[0])
    sale = {"opens_at": "2100-01-01T00:00:00Z"}
    rules = {"total": 5_000_000, "draw": {"source": "a beacon"}, "sale": sale}
    shop.call(201, "put_item", rules, item="drop")
    shop.call(200, "set_draw_value", {"value": "0123456789abcdef" * 2}, item="drop")
    [drop] = shop.assert_decodes("list_stock")["items"]
    assert drop["mark"] > 2**32


@with_clients(["released go"])
def test_client_of_the_released_document_still_sells(client, shop_node):
    """This client rejects every member and value that the release did not know."""
    shop = Tenant(client, shop_node[0])
    shop.call(201, "put_item", {"total": 3}, item="mug")
    unpaid = shop.call(201, "place_order", order_of("mug", 3), key="first")["id"]
    assert shop.call(409, "place_order", order_of("mug", 1), key="no")["type"].endswith("sold-out")
    shop.call(200, "extend_hold", id=unpaid, key="more-time")
    shop.call(200, "release_hold", id=unpaid, key="cancel")
    order = shop.call(201, "place_order", order_of("mug", 1), key="second")["id"]
    assert shop.call(200, "confirm_hold", id=order, key="pay")["state"] == "sold"
    shop.call(
        200, "change_order", {"lines": [{"item": "mug", "quantity": 1}]}, id=order, key="more"
    )
    # The changelog's step for the shipment of a changed order.
    shop.call(200, "ship_hold", {"line_count": 2, "unit_count": 2}, id=order)
    shop.call(200, "return_hold", {"after_shipment": True}, id=order, key="back")
    single = shop.call(201, "place_hold", {"quantity": 1}, item="mug", key="single")["id"]
    shop.call(200, "confirm_hold", id=single, key="pay")
    shop.call(200, "adjust_item", {"delta": 5, "reason": "delivery"}, item="mug", key="in")
    for name in "read_item", "read_availability", "read_layout", "audit_item", "list_movements":
        shop.assert_decodes(name, item="mug")
    for name in "list_items", "list_stock", "list_events", "read_order_book":
        shop.assert_decodes(name)
    shop.assert_decodes("read_hold", id=order)


def test_go_driver_passes_its_linter(built):
    folder, _, _ = built("go")
    run("go", "vet", "driver.go", cwd=folder, env=go_environment(folder))


def test_programs_of_the_guide_sell(built, shop_node):
    go_folder, _, _ = built("go")
    java_folder, _, java = built("java")
    body = json.dumps({"total": 5}).encode()
    put = Request(f"{shop_node[0]}/v1/items/gig", body, {"content-type": "application/json"})
    put.method = "PUT"
    DIRECT.open(put).close()

    def write_program(language, path):
        [text] = re.findall(rf"(?ms)^```{language}\n(.*?)^```", GUIDE.partition("## Generate")[2])
        path.write_text(text.replace("http://127.0.0.1:7101", shop_node[0]))
        return path

    program = write_program("go", go_folder / "sell.go")
    assert run("go", "run", program, env=go_environment(go_folder)) == "sold"
    assert run(*java[:-1], write_program("java", java_folder / "Sell.java")) == "sold"
