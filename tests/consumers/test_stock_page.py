"""Runs the commands of docs/stock.md in order on one node, and compares their output."""

import os
import re
import subprocess
from pathlib import Path

from servers import Process, free_ports, retry, run

PAGE = Path(__file__).parent.parent.parent / "docs/stock.md"


def test_each_command_prints_what_the_page_says(binary: Path, tmp_path: Path) -> None:
    http, peer = (f"127.0.0.1:{port}" for port in free_ports(2))
    script = "".join(re.findall(r"(?s)```sh\n(.*?)```", PAGE.read_text()))
    script = script.replace("localhost:7101", http)
    expected = re.findall(r"(?m)^# (.*)$", script)
    script = re.sub(r"(?m)^(.*)\n# refused: .*$", r"\1 2>&1 && exit 1", script)
    (tmp_path / "holdfast").symlink_to(binary)
    env = {"PATH": f"{tmp_path}:{os.environ['PATH']}", "HOLDFAST_URL": f"http://{http}"}
    keys = ["node.data_dir=data", f"http.listen={http}", f"peer.listen={peer}"]
    serve = [binary, "serve", *(f"--set={key}" for key in keys)]
    with Process(*serve, cwd=tmp_path, env={}, stderr=subprocess.DEVNULL):
        init = ["cluster", "init", "--nodes", f"http://{http}"]
        retry(lambda: run(binary, *init, cwd=tmp_path, env=env))
        output = run("bash", "-eo", "pipefail", "-c", script, cwd=tmp_path, env=env)
    assert expected
    assert re.findall(r"(?m)^[\[{].*|refused: [a-z-]+", output) == expected
