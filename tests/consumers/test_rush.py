"""Runs the commands of the rush's guide on a cluster of their own, without demo and suite."""

import os
import re
import signal
import subprocess
from contextlib import suppress
from pathlib import Path

from servers import free_ports
from test_walkthroughs import OUTPUT_ENDS, ROOT, check_output

PAGE = "docs/guides/rush.md"
NOT_RUN = ("holdfast demo", "make jepsen")
NODES = 5
# Ends the page's `until` loops if their condition never holds.
RUN_SECONDS_MAX = 300
# On a busy machine, an empty bucket would otherwise give up before it can prove `sold-out`.
PATIENCE = {"HOLDFAST_STOCK__WAIT_MS_MAX": "1500", "HOLDFAST_STOCK__SOLD_OUT_AGE_MS_MAX": "1000"}
OUTPUT = re.compile(r"(?m)^# (.*(?:\n# .*)*)$")


def on_free_ports(script: str) -> str:
    """Replaces the HTTP ports 710N and the peer ports 720N, where N is a digit or `$1`."""
    for name, prefix in (("http", 710), ("peer", 720)):
        ports = " ".join(map(str, free_ports(NODES)))
        script = f"{name}=(- {ports})\n" + re.sub(
            rf":{prefix}(\d|\$1)", rf":${{{name}[\1]}}", script
        )
    assert not re.search(r"(localhost|127\.0\.0\.1):\d", script), "a fixed port is left"
    return script


def test_rush_prints_what_its_page_shows(binary: Path, tmp_path: Path) -> None:
    blocks = re.findall(r"(?ms)^```sh\n(.*?)^```", (ROOT / PAGE).read_text())
    typed = "".join(block for block in blocks if not block.startswith(NOT_RUN))
    script = re.sub(r"(?m)^(.*)(?=\n# refused: )", r"\1 && exit 1", typed)
    # `wait` passes on the status of the killed nodes.
    script = re.sub(r"(?m)(; wait .*)$", r"\1 || true", script)
    script = on_free_ports(OUTPUT.sub(f"echo '{OUTPUT_ENDS}'", script))
    (tmp_path / "holdfast").symlink_to(binary)
    env = PATIENCE | {"PATH": f"{tmp_path}:{os.environ['PATH']}", "TMPDIR": str(tmp_path)}

    command = ["bash", "-ec", f"exec &> printed\n{script}"]
    with subprocess.Popen(command, cwd=tmp_path, env=env, start_new_session=True) as shell:
        try:
            with suppress(subprocess.TimeoutExpired):
                shell.wait(RUN_SECONDS_MAX)
        finally:
            with suppress(ProcessLookupError):
                os.killpg(shell.pid, signal.SIGKILL)

    # The shell reports a killed node whenever it notices, even between a command and its check.
    printed = re.sub(r"(?m)^.* \d+ Killed .*\n", "", (tmp_path / "printed").read_text())
    assert shell.returncode == 0, printed[-2000:]
    # A donor counts units as in transit until it hears of their arrival.
    printed = re.sub(r"(?m)^(│ \d.* (?:eu|us) .*)\d[\d ] {9}│$", r"\g<1>0          │", printed)
    check_output(PAGE, printed, [it.replace("\n# ", "\n") for it in OUTPUT.findall(typed)])
