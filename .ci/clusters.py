"""A pytest plugin with real nodes for all suites. The variable BINARY selects another build."""

import os
from collections.abc import Callable, Generator, Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest
from servers import Process, cluster, dev_node

# Other work on the machine's disk must neither move a leader nor stop a node.
SLOW_DISK = ("log.hung_ms=60000", "log.dead_ms=120000")


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport() -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """With CI=true, a skipped test fails. Otherwise it adds a line to SKIP_LOG."""
    report = yield
    if report.skipped and os.environ.get("CI") == "true":
        report.outcome = "failed"
        report.longrepr = f"with CI=true no test may be skipped: {report.longrepr}"
    elif report.skipped and (path := os.environ.get("SKIP_LOG")):
        with Path(path).open("a") as log:
            print(f"SKIPPED {report.nodeid}", file=log)
    return report


@pytest.fixture(scope="session")
def binary() -> Path:
    target = Path(os.environ.get("CARGO_TARGET_DIR", Path(__file__).parent.parent / "target"))
    return Path(os.environ.get("BINARY", target / "debug/holdfast")).resolve()


@pytest.fixture(scope="module")
def processes() -> dict[str, Process]:
    """The nodes that `start_cluster` has started, by URL."""
    return {}


@pytest.fixture(scope="module")
def start_cluster(
    binary: Path,
    processes: dict[str, Process],
    tmp_path_factory: pytest.TempPathFactory,
) -> Iterator[Callable[..., list[str]]]:
    """A function that founds a cluster of three with extra `key=value` settings; returns URLs."""

    def start(*settings: str, shards: int | None = None) -> list[str]:
        folder = tmp_path_factory.mktemp("cluster")
        nodes = cluster(folder, str(binary), *SLOW_DISK, *settings, shards=shards, log=None)
        started = running.enter_context(nodes)
        urls = started.urls.split(",")
        processes.update(zip(urls, started.nodes, strict=True))
        return urls

    with ExitStack() as running:
        yield start


@pytest.fixture(scope="module")
def nodes(start_cluster: Callable[..., list[str]]) -> list[str]:
    """A cluster with homes by item, whose carts and orders cross shards."""
    return start_cluster(shards=4)


@pytest.fixture(scope="session")
def shop_node(binary: Path) -> Iterator[list[str]]:
    """The URL of a shop of one node. Give each test its own tenant."""
    # The binary may be that of 0.1.1, which needs the flag.
    with dev_node(binary, "--shop", *(f"--set={key}" for key in SLOW_DISK)) as url:
        yield [url]
