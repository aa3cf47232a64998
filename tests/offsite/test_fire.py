"""The drill of docs/operating/backup.md, with the page's own commands in one shell."""

import csv
import json
import os
import re
import shutil
import signal
import subprocess
import threading
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from textwrap import dedent
from typing import Any

import pytest
from holdfast import Client, Done, Held
from seaweed import Seaweed, reserved_ports, seaweed
from servers import wait_until
from standardwebhooks import Webhook

MANUAL = Path(__file__).parent.parent.parent / "docs/operating"
OUTAGE_SECONDS = 30
BUYER = "Wilhelmina-Quartermaine"
Deliveries = list[tuple[bytes, dict[str, str]]]


def blocks(page: str, heading: str) -> list[str]:
    section = (MANUAL / page).read_text().split(f"\n## {heading}\n")[1].split("\n## ")[0]
    return [dedent(code) for code in re.findall(r"(?ms)^ *```sh\n(.*?)^ *```", section)]


class Terminal:
    """A shell that replaces the manual's addresses and placeholders with those of the test."""

    def __init__(self, shell: subprocess.Popen[str], folder: Path, own: dict[str, str]) -> None:
        self.shell, self.folder, self.own, self.commands = shell, folder, own, 0

    def run(self, code: str) -> str:
        """Returns the output of commands, which must all succeed."""
        code = re.sub("|".join(map(re.escape, self.own)), lambda it: self.own[it[0]], code)
        self.commands += 1
        out, done = (self.folder / f"{self.commands}.{kind}" for kind in ("out", "done"))
        print(f"{{ {code}\n}} </dev/null >{out}; : >{done}", file=self.shell.stdin, flush=True)
        wait_until(code, lambda: done.exists() or self.shell.poll() is not None)
        assert done.exists(), f"{code}\n{out.read_text()}"
        return out.read_text().strip()

    def json(self, command: str) -> Any:
        return json.loads(self.run(f"holdfast {command} --json"))

    def await_backup(self, prefix: str, sold: int) -> None:
        verify = f"holdfast backup verify s3://shop-backups/{prefix} -i backup.key --json"
        self.run(f"until {verify} | grep '\"sold\":{sold},'; do sleep 1; done")


@contextmanager
def receiver(deliveries: Deliveries, outage: Path) -> Iterator[str]:
    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            body = self.rfile.read(int(self.headers["content-length"]))
            deliveries.append((body, dict(self.headers)))
            self.send_response_only(503 if outage.exists() else 204)
            self.end_headers()

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()


@pytest.fixture
def s3(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Seaweed]:
    with seaweed(tmp_path_factory.mktemp("s3")) as server:
        yield server


@pytest.fixture
def deliveries() -> Deliveries:
    return []


@pytest.fixture
def terminal(
    binary: Path, tmp_path: Path, s3: Seaweed, deliveries: Deliveries
) -> Iterator[Terminal]:
    (tmp_path / "holdfast").symlink_to(binary)
    with reserved_ports(6) as ports, receiver(deliveries, tmp_path / "outage") as origin:
        own = {f":710{n + 1}": f":{port}" for n, port in enumerate(ports[:3])}
        own |= {":710$n": ":${ports[n-1]}", ":720$n": ":${ports[n+2]}"}
        own |= {"YOUR_KEY_ID": s3.key_id, "YOUR_SECRET": s3.secret}
        own |= {"https://s3.example.com": s3.url}
        env = {
            "PATH": f"{tmp_path}:{os.environ['PATH']}",
            "AWS_ENDPOINT_URL": s3.url,
            "HOLDFAST_EVENTS__WEBHOOK_ORIGINS": origin,
            "HOLDFAST_LOG__BALLAST_BYTES": "0",
            "HOLDFAST_LOG__SEGMENT_BYTES": "4194304",
        }
        options: dict[str, Any] = {"cwd": tmp_path, "env": env, "start_new_session": True}
        with subprocess.Popen(["bash", "-e"], stdin=subprocess.PIPE, text=True, **options) as shell:
            try:
                terminal = Terminal(shell, tmp_path, own)
                terminal.run(f"trap 'kill -9 0' EXIT; ports=({' '.join(map(str, ports))})")
                yield terminal
            finally:
                if shell.poll() is None:
                    os.killpg(shell.pid, signal.SIGKILL)


class Shop:
    """The checkout and its orders, which are outside the site."""

    def __init__(self, terminal: Terminal) -> None:
        urls, self.token = terminal.run("echo $HOLDFAST_URL $TOKEN").split()
        self.urls, self.folder = urls.split(","), terminal.folder
        self.paid: list[str] = []
        self.placed = 0

    def client(self) -> Client:
        """Returns a client of one node, each in turn."""
        url, ca = self.urls[self.placed % 3], str(self.folder / "ca/ca.pem")
        return Client(url, token=self.token, ca_file=ca, timeout=60)

    def place(self) -> tuple[str, str]:
        self.placed += 1
        buyer = f"{BUYER}-{self.placed}"
        result = self.client().place("ticket", key=f"key-{buyer}", buyer=buyer, ttl_ms=600_000)
        assert isinstance(result, Held), result
        return buyer, result.hold.id

    def pay(self, buyer: str, hold: str) -> None:
        result = self.client().confirm(hold, key=f"pay-{buyer}")
        assert isinstance(result, Done), result
        self.paid.append(buyer)

    def sell(self, count: int) -> None:
        for _ in range(count):
            self.pay(*self.place())

    def export_paid(self, since: int, refunded: str) -> None:
        """Writes the manual's header, its orders, and the shop's own payments."""
        page, now = (MANUAL / "backup.md").read_text(), time.strftime("%FT%TZ", time.gmtime())
        rows = re.findall(r"(?m)^ *(tenant,item,.*|shop,ticket,.*)$", page)
        rows = [re.sub(r"[\d-]+T[\d:]+Z", now, row) for row in rows]
        for buyer in [*self.paid[since:], refunded]:
            rows.append(f"shop,ticket,{buyer},key-{buyer},1,,,{now},{buyer == refunded}")
        (self.folder / "paid.csv").write_text("\n".join(rows))


def test_shop_sells_again_after_an_outage_of_the_bucket_and_a_fire(
    terminal: Terminal, s3: Seaweed, deliveries: Deliveries
) -> None:
    terminal.run(*blocks("security.md", "A secured cluster in ten commands"))
    hook = "orders $HOLDFAST_EVENTS__WEBHOOK_ORIGINS --type hold.confirmed --tenant shop"
    webhook, shop = Webhook(terminal.run(f"holdfast webhook set {hook}")), Shop(terminal)
    shop.sell(3)
    sale, variables, *jobs = blocks("backup.md", "Backing up")
    terminal.run(sale)
    shop.paid.append("u-17")
    assert terminal.run(variables + "echo $AWS_ENDPOINT_URL") == s3.url
    terminal.run("".join(jobs))
    terminal.run("holdfast sales export --tenant shop --to books")
    wait_until("the job follows", lambda: any(".log" in key for key in s3.list_keys("first")))

    s3.process.kill()
    (terminal.folder / "outage").touch()
    paid_late, (refunded, refunded_hold) = shop.place(), shop.place()
    for _ in range(OUTAGE_SECONDS):
        shop.sell(1)
        time.sleep(1)
    s3.process.start()
    terminal.await_backup("first", len(shop.paid))
    assert sum(".base" in key for key in s3.list_keys("first")) == 1

    # The job burns first, so only the file has the last sales. Only the backup has the first ones.
    terminal.run("kill -9 $!")
    shop.pay(*paid_late)
    shop.sell(2)
    shop.export_paid(since=-5, refunded=refunded)
    terminal.run("kill -9 $(jobs -pr); wait; unset PUBLIC_KEY")
    for n in 1, 2, 3:
        shutil.rmtree(terminal.folder / f"n{n}/data")

    (terminal.folder / "outage").unlink()
    report, *steps = blocks("backup.md", "After a fire")
    assert "paid, sold or refunded since" in terminal.run(f"({report}) 2>&1")
    restore, start, repeat, reopen, books, follow, check = steps
    assert (restore + reopen + books + follow + check).count("holdfast ") == 7
    terminal.run(restore + start + repeat)
    assert "--machines https://" in " ".join(terminal.run("holdfast status || true").split())
    reopened = terminal.run(f"{reopen.strip()} 2>&1 || echo exit $?")
    assert "had not delivered its events" in reopened and reopened.endswith("exit 4")
    assert terminal.json(f"hold get {refunded_hold} --tenant shop")["state"] == "released"
    shop.sell(3)
    still_open = terminal.run("holdfast status || true")
    assert "--accept-gap" in still_open and "holdfast backup --to" in still_open
    terminal.run(books + follow)
    terminal.await_backup("second", len(shop.paid))
    wait_until("no step is open", lambda: "restore" not in terminal.run("holdfast status"))
    terminal.run(check)
    assert terminal.json("order show 1001 --tenant shop")["state"] == "sold"

    assert [node["state"] for node in terminal.json("node list")["nodes"]].count("voter") == 3
    holds = terminal.json("hold list ticket --tenant shop --state sold --limit 100")["holds"]
    assert sorted(hold["buyer"] for hold in holds) == sorted(shop.paid)
    assert terminal.json("item audit ticket --tenant shop")["sold"] == len(shop.paid)
    assert units_in_books(terminal.folder) == Counter(shop.paid)
    wait_until(
        "the webhook has the new sales, under its old secret",
        lambda: all(
            buyer in str([webhook.verify(*it) for it in deliveries]) for buyer in shop.paid[-3:]
        ),
    )
    check_encryption(terminal, s3, "first", sold=4 + OUTAGE_SECONDS)
    check_encryption(terminal, s3, "second", sold=len(shop.paid))


def units_in_books(folder: Path) -> Counter[str]:
    units: Counter[str] = Counter()
    [gap] = folder.glob("books/*-gap.txt")
    later = [file for file in folder.glob("books/sales-*.csv") if file > gap]
    for file in [folder / "n1/data.books.csv", *later]:
        for row in csv.DictReader(file.read_text("utf-8-sig").splitlines()):
            units[row["buyer"]] += int(row["units"])
    return units


def check_encryption(terminal: Terminal, s3: Seaweed, prefix: str, sold: int) -> None:
    """The buyers are readable only after `age` has opened the objects, which then restore."""
    (terminal.folder / prefix).mkdir()
    for key in [key for key in s3.list_keys(prefix) if not key.endswith(".sha256")]:
        content = s3.call("GET", key)
        assert BUYER.encode() not in content and b"ticket" not in content
        (terminal.folder / key).write_bytes(content)
        terminal.run(f"age -d -i backup.key -o {key.removesuffix('.age')} {key}; rm {key}")
    terminal.run(f"grep -q {BUYER} {prefix}/*")
    assert terminal.json(f"backup verify {prefix}")["restores"]["sold"] == sold
    terminal.run(f"holdfast restore {prefix} --closed --to {prefix}-copy")
