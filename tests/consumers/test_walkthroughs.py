"""Runs the examples of the guides as a reader would: each page alone, and all on one node.

Each page gets a shell of its own, and its Python blocks form one program. A comment on a line of
its own is the end of the previous command's output, and `# refused: SLUG` means that the command
must fail with that problem. To run one page, pass `-k guides/tour`.
"""

import os
import re
import socket
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from servers import free_ports

ROOT = Path(__file__).parent.parent.parent
SHOP_PATH = [f"docs/guides/{topic}.md" for topic in ("tour", "checkout", "modelling")]
GUIDES = sorted(str(page.relative_to(ROOT)) for page in ROOT.glob("docs/guides/*.md"))
# These also run on a cluster with homes by item.
REFERENCE = [f"docs/reference/{topic}.md" for topic in ("payments", "retries", "requests", "carts")]
LEFT_OUT = {
    "docs/guides/languages.md": "needs Go and Java; see tests/plain_http",
    "docs/guides/rush.md": "starts its own cluster; see test_rush.py",
    "docs/guides/testing-a-shop.md": "starts its own node; see clients/tests/test_shop_page.py",
    "docs/guides/webhooks.md": "needs a receiver; test_webhooks.py has one",
}
PAGES = [
    page
    for page in dict.fromkeys(["README.md", *SHOP_PATH, *GUIDES, *REFERENCE])
    if page not in LEFT_OUT
]
SERVE = "serve --dev --set http.listen=127.0.0.1:7101"
CLIENTS = [f"clients/{language}/README.md" for language in ("python", "typescript", "rust")]
# A block with one of these texts is not run.
NOT_RUN = {
    "cargo run": "builds the project",
    "make test": "builds the project",
    "make jepsen": "builds the project",
    "holdfast demo": "starts another cluster",
    "holdfast serve --config": "starts another cluster",
    "holdfast cluster init": "starts another cluster",
    "api.drand.sh": "needs the internet and a later date",
    "holdfast item export --count": "needs a stock-take between its commands",
    "# examples/webshop/": "is an excerpt, which test_webshop.py compares with its file",
    SERVE: "starts the node, as the fixture `dev` does",
}
OUTPUT_ENDS = "<<output ends>>"


def port_for_demo() -> int:
    """Returns a free port. The port 100 above it, which the demo takes for peers, is free too."""
    while True:
        [port] = free_ports(1)
        with socket.socket() as probe:
            if port <= 65_000 and probe.connect_ex(("127.0.0.1", port + 100)) != 0:
                return port


@pytest.fixture
def dev(binary: Path, tmp_path: Path) -> Iterator[str]:
    """The node that the tour starts."""
    [port] = free_ports(1)
    command = [str(binary), *SERVE.replace("7101", str(port)).split()]
    env = {"TMPDIR": str(tmp_path)}
    with subprocess.Popen(command, env=env, stdout=subprocess.PIPE, text=True) as node:
        try:
            assert node.stdout and node.stdout.readline() == f"http://127.0.0.1:{port}\n"
            yield f"127.0.0.1:{port}"
        finally:
            node.terminate()


@pytest.fixture
def demo(binary: Path, tmp_path: Path) -> Iterator[str]:
    """A demo with homes by item, after its sale. It has one node, so that no local read lags."""
    port = port_for_demo()
    flags = f"--homes item --nodes 1 --buyers 10 --units 2 --data data --http-port {port}"
    command = [str(binary), "demo", *flags.split()]
    with subprocess.Popen(command, cwd=tmp_path, env={}, stderr=subprocess.PIPE, text=True) as demo:
        try:
            assert demo.stderr and any(line.startswith("Dashboard:") for line in demo.stderr)
            yield f"127.0.0.1:{port}"
        finally:
            demo.terminate()


def script_of(page: str) -> tuple[str, list[str]]:
    """Returns a page's examples as one script, and the outputs that the page shows."""
    code = {"sh": "", "python": ""}
    for language, block in re.findall(
        r"(?ms)^```(sh|python)\n(.*?)^```", (ROOT / page).read_text()
    ):
        if not any(text in block for text in NOT_RUN):
            code[language] += block
    output = re.compile(r"(?m)^# (.*)$")
    script = re.sub(r"(?m)^(.*)(?=\n# refused: )", r"\1 && exit 1", code["sh"])
    # Exit code 4 is a warning about this machine, such as a slow disk.
    script = script.replace("holdfast status\n", "holdfast status || [ $? = 4 ]\n")
    script = output.sub(f"echo '{OUTPUT_ENDS}'", script)
    if program := output.sub(f"print('{OUTPUT_ENDS}')", code["python"]):
        script += f"PYTHONPATH=clients/python:examples python3 - <<'END'\n{program}END\n"
    return script, output.findall(code["sh"] + code["python"])


def check_output(page: str, printed: str, outputs: list[str]) -> None:
    *parts, rest = printed.split(OUTPUT_ENDS)
    for part, shown in zip(parts, outputs, strict=True):
        if shown.startswith("refused: "):
            assert shown in part, page
        else:
            assert part.rstrip().endswith(shown), f"{page}:\n{part[-2000:]}"
            rest += part.rstrip().removesuffix(shown)
    # curl exits 0 after a refusal.
    assert "/problems/" not in rest, page


class Reader:
    """Types the examples into shells that share one folder and one node."""

    def __init__(self, binary: Path, folder: Path, address: str) -> None:
        self.folder, self.address = folder, address
        (folder / "holdfast").symlink_to(binary)
        for name in ("clients", "examples"):
            (folder / name).symlink_to(ROOT / name)
        path = [str(folder), str(Path(sys.executable).parent), os.environ["PATH"]]
        self.env = {
            "PATH": os.pathsep.join(path),
            "HOLDFAST_URL": f"http://{address}",
            "PYTHONDONTWRITEBYTECODE": "1",
        }

    def run(self, page: str, script: str) -> str:
        script = re.sub(r"(localhost|127\.0\.0\.1):710[123]", self.address, script)
        others = script.replace(f"http://{self.address}", "")
        assert "://" not in others, f"{page} calls another host"
        command = ["bash", "-eo", "pipefail", "-c", f"exec 2>&1\n{script}"]
        done = subprocess.run(
            command, cwd=self.folder, env=self.env, capture_output=True, text=True
        )
        assert done.returncode == 0, f"{page}:\n{done.stdout[-2000:]}"
        return done.stdout

    def follow(self, *pages: str) -> None:
        for page in pages:
            script, outputs = script_of(page)
            assert script, f"{page} has no example that runs: add one, or list it in LEFT_OUT"
            check_output(page, self.run(page, script), outputs)


@pytest.mark.parametrize("page", PAGES)
def test_page_runs_alone(binary: Path, tmp_path: Path, dev: str, page: str) -> None:
    Reader(binary, tmp_path, dev).follow(page)


def test_pages_run_in_order_on_one_node(binary: Path, tmp_path: Path, dev: str) -> None:
    reader = Reader(binary, tmp_path, dev)
    reader.follow(*PAGES)
    for page in CLIENTS:
        [create] = re.findall(r"item create [^`\n]*", (ROOT / page).read_text())
        reader.run(page, f"holdfast {create}")


def test_reader_of_sales_files_reads_an_export(binary: Path, tmp_path: Path, dev: str) -> None:
    Reader(binary, tmp_path, dev).follow("docs/guides/books.md", "docs/reference/csv.md")


def test_holds_and_reference_run_with_homes_by_item(
    binary: Path, tmp_path: Path, demo: str
) -> None:
    Reader(binary, tmp_path, demo).follow("docs/guides/holds.md", *REFERENCE)
