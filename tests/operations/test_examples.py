"""Runs examples/load and examples/strategies briefly, and breaks the load tests' thresholds."""

import os
import re
import shutil
import signal
import subprocess
import sys
import time
import uuid
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from xml.etree import ElementTree

import pytest
from chart import Rates, draw
from holdfast import Client

EXAMPLES = Path(__file__).parent.parent.parent / "examples"


def needs(program: str) -> pytest.MarkDecorator:
    return pytest.mark.skipif(not shutil.which(program), reason=f"{program} is not installed")


def run(command: list[str], **variables: str) -> subprocess.CompletedProcess[str]:
    env = {"PATH": os.environ["PATH"], "P95_MS": "60000"} | variables
    return subprocess.run(
        command, cwd=EXAMPLES, env=env, stdout=subprocess.PIPE, text=True, check=False
    )


@needs("wrk")
@pytest.mark.parametrize(
    ("variables", "verdict"),
    [
        ({"STOCK": "3"}, "PASSED"),
        ({"STOCK": "2"}, "FAILED: oversold by 1"),
        ({"STOCK": "3", "P95_MS": "0"}, "FAILED: p95 is not below 0 ms"),
    ],
)
def test_wrk_thresholds(nodes: list[str], variables: dict[str, str], verdict: str) -> None:
    item = f"/v1/items/{uuid.uuid4().hex}"
    Client(nodes[0], timeout=60).request("PUT", item, {"total": 3}, key="create")
    command = ["wrk", "-t2", "-c4", "-d1", "-sload/sale.lua", f"{nodes[0]}{item}/holds"]
    done = run(command, **variables)
    assert (done.stdout.splitlines()[-1], done.returncode) == (verdict, int(verdict != "PASSED"))


@needs("k6")
def test_k6_sells_the_whole_stock(nodes: list[str]) -> None:
    command = ["k6", "run", "--no-usage-report", "--address=", "load/sale.js"]
    done = run(command, HOLDFAST_URL=",".join(nodes), BUYERS="200")
    assert done.returncode == 0, done.stdout


@needs("wrk")
@needs("pgbench")
def test_only_the_strategy_without_a_lock_oversells(binary: Path) -> None:
    done = run([sys.executable, "strategies/compare.py", "--seconds=1", f"--holdfast={binary}"])
    assert done.returncode == 0, done.stdout
    [control, *others] = map(int, re.findall(r"(?m) (\d+)$", done.stdout))
    assert control > 0 and others == [0] * 6


@needs("psql")
def test_both_shops_sell_the_orders_that_they_acknowledge(binary: Path) -> None:
    flags = ["--turns=1", "--seconds=1", "--loads=4,8@50"]
    done = run([sys.executable, "strategies/orders.py", *flags, str(binary)])
    assert done.returncode == 0, done.stdout
    rows = [line.replace(",", "").split() for line in done.stdout.splitlines()[1:5]]
    postgres, holdfast, *paced = (float(row[-7]) for row in rows)
    assert float(rows[1][-6]) == pytest.approx(holdfast / postgres, rel=0.05, abs=0.01)
    assert [0 < rate < 120 for rate in paced] == [True, True]


@needs("psql")
def test_slow_disk_delays_both_commits_of_every_order_in_both_shops(binary: Path) -> None:
    flags = ["--turns=1", "--seconds=1", "--loads=1:hot,1:regions", "--sync-delay-us=20000"]
    done = run([sys.executable, "strategies/orders.py", *flags, str(binary)])
    assert done.returncode == 0, done.stdout
    rows = [line.split() for line in done.stdout.splitlines()[1:5]]
    assert [row[0] for row in rows] == ["1:hot", "1:hot", "1:regions", "1:regions"]
    assert all(float(row[-5]) >= 40 for row in rows), done.stdout
    assert "simulated delay" in done.stdout


def test_chart_draws_all_bars_to_one_scale() -> None:
    panels = {"fast": {"a < b": Rates(100, 400)}, "slow": {"a < b": Rates(50, 300)}}
    svg = ElementTree.fromstring(draw("Rates", ("SQL", "Holdfast"), panels))
    widths = [float(bar.attrib["width"]) for bar in svg.findall("{*}rect")[-4:]]
    assert [width / widths[0] for width in widths] == pytest.approx([1, 4, 0.5, 3], rel=0.01)
    assert {"a < b", "400 (4.0×)", "300 (6.0×)"} <= {text.text for text in svg.findall("{*}text")}


def states_in(folder: Path) -> list[str]:
    """Returns the state of each process that works below the folder. T means stopped."""
    states = []
    for process in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):
            if (process / "cwd").readlink().is_relative_to(folder):
                states.append((process / "stat").read_text().rpartition(")")[2].split()[0])
    return states


def wait_until(is_reached: Callable[[], bool]) -> None:
    deadline = time.monotonic() + 120
    while not is_reached():
        assert time.monotonic() < deadline
        time.sleep(0.05)


@pytest.mark.parametrize("end", [signal.SIGTERM, signal.SIGKILL])
def test_idle_cluster_is_suspended_but_never_left_so(
    binary: Path, tmp_path: Path, end: signal.Signals
) -> None:
    flags = ["--no-postgres", "--loads=1@10", f"--dir={tmp_path}", str(binary), str(binary)]
    command = [sys.executable, "strategies/orders.py", *flags]
    with subprocess.Popen(command, cwd=EXAMPLES, start_new_session=True) as script:
        try:
            wait_until(lambda: states_in(tmp_path).count("T") == 3)
            script.send_signal(end)
            script.wait(60)
            wait_until(lambda: "T" not in states_in(tmp_path))
            assert end == signal.SIGKILL or not states_in(tmp_path)
        finally:
            with suppress(ProcessLookupError):
                os.killpg(script.pid, signal.SIGKILL)


def test_grown_shop_keeps_its_sales_through_an_operators_work(binary: Path) -> None:
    flags = ["--items=100", "--sales=1000", "--rate=20", "--seconds=1"]
    done = run([sys.executable, "strategies/grown_shop.py", *flags, str(binary)])
    assert done.returncode == 0, done.stdout
    phases = [line.split()[0] for line in done.stdout.splitlines()[1:6]]
    assert phases == ["empty", "grown", "backup", "replacement", "restart"]


@pytest.mark.skipif(not any(Path("/usr/lib").glob("*/faketime")), reason="needs libfaketime")
def test_grown_shop_finds_the_orders_that_it_has_filed(binary: Path) -> None:
    flags = ["--filed=900", "--wave=500", "--recent=100", "--items=100", "--rate=20", "--seconds=1"]
    done = run([sys.executable, "strategies/grown_shop.py", *flags, "--turns=1", str(binary)])
    assert done.returncode == 0, done.stdout
    starts = re.findall(r"^(?:none|filed) .* (\S+) holds.* (\S+) filed rows", done.stdout, re.M)
    (recent, none), (same, filed) = starts
    assert (recent, same, none) == ("400", "400", "0") and int(filed.replace(",", "")) > 1000
    assert (
        done.stdout.count("order by buyer") == 2 and "401 kept keys, 400 adjustments" in done.stdout
    )


def test_full_order_book_finds_each_order(binary: Path) -> None:
    flags = ["--orders=1000", "--turns=1", "--seconds=1"]
    done = run([sys.executable, "strategies/order_book.py", *flags, str(binary)])
    assert done.returncode == 0, done.stdout
    assert "of a cart's rate" in done.stdout and "search ms" in done.stdout
    assert "page to ship ms" in done.stdout


def test_readers_are_timed_beside_a_buyer(binary: Path) -> None:
    flags = ["--sizes=200", "--turns=1", "--seconds=1", "--rate=20", "--only", "sold-out", "{"]
    done = run([sys.executable, "strategies/readers.py", str(binary), *flags])
    assert done.returncode == 0, done.stdout
    assert re.search(r"(?m)^( +[\d.]+){4} +200  /v1/sold-out$", done.stdout), done.stdout
    assert "{" not in done.stdout


def test_figures_are_markdown_tables_with_the_hardware(binary: Path) -> None:
    flags = ["--turns=1", "--seconds=1", "--percent=1", f"--holdfast={binary}"]
    done = run([sys.executable, "strategies/figures.py", "rates", *flags])
    assert done.returncode == 0, done.stdout
    assert re.search(r"(?m)^\| single holds \| [\d,]+/s \| [\d,.]+ ms \| `unary ", done.stdout)
    assert "cores of" in done.stdout and "fdatasync p50" in done.stdout
