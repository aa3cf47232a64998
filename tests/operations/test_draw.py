"""Compares examples/draw, in Python and JavaScript, with the numbers of real nodes."""

import json
import subprocess
import sys
import uuid
from pathlib import Path
from urllib.parse import quote

import pytest
from holdfast import Client

ROOT = Path(__file__).parent.parent.parent
BUYERS = [f"b_{n}" for n in range(60)]

# Sends one request for each cookie through the worker, and prints the statuses.
EDGE = """
import { readFileSync } from "node:fs";
// By its path, Node.js would take the worker for CommonJS.
const source = readFileSync("examples/draw/worker.js", "base64");
const { default: worker } = await import(`data:text/javascript;base64,${source}`);
const { shop, env, cookies } = JSON.parse(process.argv[1]);
// The real timeout would make the test depend on the machine's speed.
AbortSignal.timeout = () => new AbortController().signal;
for (const Cookie of cookies) {
  const response = await worker.fetch(new Request(shop, { headers: { Cookie } }), env);
  await response.text();
  console.log(String(response.status));
}
"""


@pytest.fixture
def client(nodes: list[str]) -> Client:
    return Client(nodes[0], timeout=60)


@pytest.fixture
def item(client: Client) -> str:
    """The path of an item whose first mark admits half of all buyers, and does not move."""
    path = f"/v1/items/{uuid.uuid4().hex}"
    rules = {"sale": {"opens_at": "2200-01-01T00:00:00Z"}, "draw": {"source": "dice"}}
    client.request("PUT", path, {"total": 5_000_000, **rules}, key="create")
    return path


def test_script_computes_the_numbers_of_the_nodes(client: Client, item: str) -> None:
    buyers = [*BUYERS, "Zoe\u0308", "a+b c/d@e", "\u65e5\u672c", "x" * 128]

    def verify(commitment: str) -> subprocess.CompletedProcess[str]:
        draw = json.dumps(client.request("GET", f"{item}/draw?consistency=leader"))
        command = [sys.executable, str(ROOT / "examples/draw/verify.py"), commitment, *buyers]
        return subprocess.run(command, input=draw, capture_output=True, text=True, check=False)

    commitment = client.request("GET", f"{item}/draw?consistency=leader")["commitment"]
    client.request("POST", f"{item}/draw", {"value": "5f0c" * 16}, key="draw")
    assert "lacks its key" in verify(commitment).stderr
    client.request("POST", f"{item}/close", key="close")
    assert "does not match" in verify("sha256:" + "0" * 64).stderr
    for buyer, line in zip(buyers, verify(commitment).stdout.splitlines(), strict=True):
        told = client.request("GET", f"{item}/draw?buyer={quote(buyer)}")
        verdict = "admitted" if told["admitted"] else "not-admitted"
        assert line == f"{told['number']}\t{verdict}\t{buyer}"


def test_worker_passes_exactly_the_admitted(nodes: list[str], client: Client, item: str) -> None:
    key = client.request("POST", f"{item}/draw/key", key="reveal")["key"]

    def edge(path: str, cookies: list[str]) -> list[int]:
        env = {"DRAW_URL": nodes[0] + path, "DRAW_KEY": f"{key}\n"}
        job = json.dumps({"shop": f"{nodes[0]}/livez", "env": env, "cookies": cookies})
        command = ["node", "--input-type=module", "--eval", EDGE, job]
        return [int(status) for status in subprocess.check_output(command, cwd=ROOT).split()]

    cookies = [f"theme=dark; buyer={buyer}" for buyer in BUYERS]
    assert set(edge(f"{item}/draw", cookies)) == {429}
    client.request("POST", f"{item}/draw", {"value": "5f0c"}, key="draw")
    told = [client.request("GET", f"{item}/draw?buyer={buyer}")["admitted"] for buyer in BUYERS]
    assert set(told) == {True, False}
    assert edge(f"{item}/draw", cookies) == [200 if admitted else 429 for admitted in told]
    assert set(edge(f"{item}/draw", ["", "buyer=", "xbuyer=b_1", "buyer=%"])) == {403}
    assert set(edge("/missing", cookies)) == {200}, "without a mark, Holdfast decides"


def test_manual_shows_the_tested_worker() -> None:
    worker = (ROOT / "examples/draw/worker.js").read_text()
    assert worker in (ROOT / "docs/guides/crowds.md").read_text() and len(worker.splitlines()) == 20
