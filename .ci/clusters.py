"""A pytest plugin with real nodes for all suites. The variable BINARY selects another build."""

import os
import shutil
import socket
import subprocess
import time
from collections.abc import Callable, Generator, Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

# Other work on the machine's disk must neither move a leader nor stop a node.
SLOW_DISK = ("log.hung_ms=60000", "log.dead_ms=120000")


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport() -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """With CI=true, a skipped test fails."""
    report = yield
    if report.skipped and os.environ.get("CI") == "true":
        report.outcome = "failed"
        report.longrepr = f"with CI=true no test may be skipped: {report.longrepr}"
    return report


@pytest.fixture(scope="session")
def binary() -> Path:
    target = Path(os.environ.get("CARGO_TARGET_DIR", Path(__file__).parent.parent / "target"))
    return Path(os.environ.get("BINARY", target / "debug/holdfast")).resolve()


@pytest.fixture(scope="module")
def processes() -> dict[str, subprocess.Popen[bytes]]:
    """The nodes that `start_cluster` has started, by URL."""
    return {}


@pytest.fixture(scope="module")
def start_cluster(
    binary: Path,
    processes: dict[str, subprocess.Popen[bytes]],
    tmp_path_factory: pytest.TempPathFactory,
) -> Iterator[Callable[..., list[str]]]:
    """A function that founds a cluster of three with extra `key=value` settings; returns URLs."""

    def start(*settings: str, founding: str = "--shop") -> list[str]:
        folder = tmp_path_factory.mktemp("cluster")
        # A cluster reserves 600 MB, which pytest would keep at least until its last test.
        running.callback(shutil.rmtree, folder, ignore_errors=True)
        with ExitStack() as stack:
            held = [stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(6)]
            addresses = [f"127.0.0.1:{each.getsockname()[1]}" for each in held]
        for n, (http, peer) in enumerate(zip(addresses[:3], addresses[3:], strict=True)):
            keys = [f"node.data_dir=n{n}", f"http.listen={http}", f"peer.listen={peer}", *settings]
            command = [str(binary), "serve", *(f"--set={key}" for key in (*SLOW_DISK, *keys))]
            process = running.enter_context(subprocess.Popen(command, cwd=folder))
            running.callback(process.kill)
            processes[f"http://{http}"] = process
        urls = [f"http://{http}" for http in addresses[:3]]
        init = [str(binary), "cluster", "init", "--nodes", ",".join(urls), *founding.split()]
        # With `--url` instead, the command would also ask whatever runs on the default port.
        own = {**os.environ, "HOLDFAST_URL": urls[0]}
        deadline = time.monotonic() + 120
        while subprocess.run(init, cwd=folder, env=own, check=False).returncode != 0:
            assert time.monotonic() < deadline, "the cluster does not start"
            time.sleep(0.2)
        return urls

    with ExitStack() as running:
        yield start


@pytest.fixture(scope="module")
def nodes(start_cluster: Callable[..., list[str]]) -> list[str]:
    """A cluster without `--shop`, whose carts and orders cross shards."""
    return start_cluster(founding="")


@pytest.fixture(scope="session")
def shop_node(binary: Path) -> Iterator[list[str]]:
    """The URL of a single node with `--shop`. Give each test its own tenant."""
    command = [str(binary), "serve", "--dev", "--shop"]
    command += [f"--set={key}" for key in SLOW_DISK]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as node:
        try:
            assert node.stdout
            yield [node.stdout.readline().strip()]
        finally:
            node.terminate()
