"""Runs the commands of a backup as its operator does."""

import json
import secrets
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from seaweed import BUCKET, Seaweed
from servers import run, wait_until

BUYER = "Wilhelmina-Quartermaine"


class Site:
    """The machine of a backup job, with its own key pair and prefix."""

    def __init__(self, binary: Path, folder: Path, s3: Seaweed, env: dict[str, str]) -> None:
        self.binary, self.folder, self.s3, self.env = binary, folder, s3, env
        self.prefix = secrets.token_hex(8)
        self.public_key = self.make_key("backup.key")

    @property
    def url(self) -> str:
        return f"s3://{BUCKET}/{self.prefix}"

    def make_key(self, file: str, *flags: str) -> str:
        run("age-keygen", *flags, "-o", self.folder / file)
        return run("age-keygen", "-y", self.folder / file)

    def shell(self, script: str, code: int = 0) -> str:
        """Returns stdout, or stderr if a failure is expected. Neither may have a credential."""
        done = subprocess.run(
            ["bash", "-ec", script], cwd=self.folder, env=self.env, capture_output=True, timeout=180
        )
        output = (done.stdout + done.stderr).decode()
        assert done.returncode == code, output
        assert self.s3.secret not in output and "X-Amz-Signature" not in output
        return (done.stderr if code else done.stdout).decode()

    def call(self, command: str, code: int = 0) -> Any:
        output = self.shell(
            f"holdfast {command} --timeout-ms 60000 {'' if code else '--json'}", code
        )
        return output if code else json.loads(output)

    def back_up(self, flags: str = "", code: int = 0) -> Any:
        return self.call(f"backup --to '{self.url}' --encrypt-to {self.public_key} {flags}", code)

    def verify(self, flags: str = "-i backup.key", code: int = 0) -> Any:
        return self.call(f"backup verify '{self.url}' {flags}", code)

    def objects(self, kind: str = "") -> list[str]:
        return [key for key in self.s3.list_keys(self.prefix) if kind in key]

    def sell(self) -> int:
        """Sells one unit, and returns the number of all that are sold."""
        self.call(f"hold confirm {self.call(f'hold place ticket --buyer {BUYER}')['id']}")
        return int(self.call("item audit ticket")["sold"])

    def sell_until_backed_up(self) -> None:
        sold, logs = self.sell(), len(self.objects(".log"))
        wait_until("another log is stored", lambda: len(self.objects(".log")) > logs)
        wait_until("the sale is stored", lambda: self.verify()["restores"]["sold"] == sold)

    @contextmanager
    def following(self) -> Iterator[None]:
        """Runs a following job, from its first file to a clean stop."""
        flags = ["--to", self.url, "--follow", "--every=1s", "--encrypt-to", self.public_key]
        command = [str(self.binary), "backup", "--timeout-ms=60000", *flags]
        out = self.folder / secrets.token_hex(8)
        with out.open("w") as file, subprocess.Popen(command, env=self.env, stdout=file) as job:
            try:
                wait_until("a file is stored", lambda: bool(out.read_text() or job.poll()))
                assert job.poll() is None
                yield
                job.terminate()
                assert job.wait(120) == 0
            finally:
                job.kill()
