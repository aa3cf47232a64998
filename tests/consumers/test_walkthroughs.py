"""Runs the examples of the selling pages in order on one node, as a reader would.

Each page gets a shell of its own, and its Python blocks form one program. A comment on a line of
its own is the end of the previous command's output, and `# refused: SLUG` means that the command
must fail with that problem.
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
TOPICS = (
    "tour checkout modelling orders retries holds changes items stock returns import deliveries "
    "seats carts bundles waiting crowds spread events movements books requests"
)
PAGES = ["README.md", *(f"docs/{topic}.md" for topic in TOPICS.split())]
# The topics that need `--shop`. The tour's node has it, and the demo is founded without it.
LEFT_OUT = {
    "dev": set(),
    "demo": {"tour", "checkout", "modelling", "orders", "returns", "deliveries"},
}
SERVE = "serve --dev --shop --set http.listen=127.0.0.1:7101"
CLIENTS = [f"clients/{language}/README.md" for language in ("python", "typescript", "rust")]
# A block with one of these texts is not run.
NOT_RUN = {
    "cargo run -- demo": "builds the project",
    "holdfast serve --config": "starts another cluster",
    "holdfast cluster init": "starts another cluster",
    "api.drand.sh": "needs the internet and a later date",
    "holdfast item export --count": "needs a stock-take between its commands",
    "examples/draw/verify.py": "needs a finished draw; tests/operations/test_draw.py has one",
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
    """A demo after its sale. It has one node, so that no local read lags behind a change."""
    port = port_for_demo()
    flags = f"--nodes 1 --buyers 10 --units 2 --data data --http-port {port}"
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
        script += f"PYTHONPATH=clients/python python3 - <<'END'\n{program}END\n"
    return script, output.findall(code["sh"] + code["python"])


def check_output(page: str, printed: str, outputs: list[str]) -> None:
    *parts, rest = printed.split(OUTPUT_ENDS)
    for part, shown in zip(parts, outputs, strict=True):
        before, _, last = part.rstrip().rpartition("\n")
        if shown.startswith("refused: "):
            assert shown in part, page
        else:
            assert last.endswith(shown), page
            rest += before + last.removesuffix(shown)
    # curl exits 0 after a refusal.
    assert "/problems/" not in rest, page


@pytest.mark.parametrize("node", LEFT_OUT)
def test_selling_pages_run_in_order_on_one_node(
    binary: Path, node: str, tmp_path: Path, request: pytest.FixtureRequest
) -> None:
    address: str = request.getfixturevalue(node)
    pages = [page for page in PAGES if Path(page).stem not in LEFT_OUT[node]]
    for name, target in [("holdfast", binary), *((n, ROOT / n) for n in ("clients", "examples"))]:
        (tmp_path / name).symlink_to(target)
    path = os.pathsep.join([str(tmp_path), str(Path(sys.executable).parent), os.environ["PATH"]])
    env = {"PATH": path, "HOLDFAST_URL": f"http://{address}", "PYTHONDONTWRITEBYTECODE": "1"}

    def run(page: str, script: str) -> str:
        script = re.sub(r"(localhost|127\.0\.0\.1):710[123]", address, script)
        assert "://" not in script.replace(f"http://{address}", ""), f"{page} calls another host"
        command = ["bash", "-eo", "pipefail", "-c", f"exec 2>&1\n{script}"]
        done = subprocess.run(command, cwd=tmp_path, env=env, capture_output=True, text=True)
        assert done.returncode == 0, f"{page}:\n{done.stdout[-2000:]}"
        return done.stdout

    for page in pages:
        script, outputs = script_of(page)
        assert script, page
        check_output(page, run(page, script), outputs)
    for page in CLIENTS:
        [create] = re.findall(r"item create [^`\n]*", (ROOT / page).read_text())
        run(page, f"holdfast {create}")
