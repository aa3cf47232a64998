"""Temporary PostgreSQL and Holdfast servers on free loopback ports."""

import json
import os
import pwd
import secrets
import shutil
import signal
import socket
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, TypeVar

T = TypeVar("T")
START_SECONDS_MAX = 60


class Failure(Exception):
    """The comparison cannot continue."""


def run(*command: str | Path, **options: Any) -> str:
    """Returns a command's output. Raises `Failure` unless it succeeds."""
    done = subprocess.run(command, capture_output=True, text=True, check=False, **options)
    if done.returncode != 0:
        raise Failure(f"{command[0]} failed: {done.stderr or done.stdout}")
    return str(done.stdout).strip()


def retry(attempt: Callable[[], T]) -> T:
    """Repeats a call while its server is starting."""
    deadline = time.monotonic() + START_SECONDS_MAX
    while True:
        try:
            return attempt()
        except Failure:
            if time.monotonic() > deadline:
                raise
            time.sleep(0.1)


def free_ports(count: int) -> list[int]:
    with ExitStack() as stack:
        held = [stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(count)]
        return [each.getsockname()[1] for each in held]


@contextmanager
def postgres(parent: Path, connections: int, standbys: int) -> Iterator[dict[str, str]]:
    """Runs a primary and its standbys. Yields the environment for psql and pgbench."""
    with ExitStack() as stack:
        folder = Path(stack.enter_context(TemporaryDirectory(prefix="postgres-", dir=parent)))
        ports, password = free_ports(1 + standbys), secrets.token_hex()
        env = {
            "PATH": os.environ["PATH"],
            "PGHOST": "127.0.0.1",
            "PGPORT": str(ports[0]),
            "PGUSER": "postgres",
            "PGPASSWORD": password,
        }
        (folder / "password").write_text(password)
        owner: dict[str, Any] = {"cwd": folder, "env": env}
        if os.geteuid() == 0:  # PostgreSQL refuses to run as root.
            owner |= {"user": "nobody", "group": pwd.getpwnam("nobody").pw_gid, "extra_groups": []}
            for path in (folder, folder / "password"):
                shutil.chown(path, "nobody")
        settings = [
            "--listen_addresses=127.0.0.1",
            "--unix_socket_directories=",
            "--log_min_messages=panic",
            f"--max_connections={2 * connections + 10}",
            f"--synchronous_standby_names={'ANY 1 (*)' if standbys else ''}",
        ]
        run("initdb", "-N", "-Upostgres", "--auth=password", "--pwfile=password", "db0", **owner)
        for n, port in enumerate(ports):
            if n > 0:
                run("pg_basebackup", "-NR", "--checkpoint=fast", f"--pgdata=db{n}", **owner)
            command = ["postgres", f"-Ddb{n}", f"--port={port}", *settings]
            server = stack.enter_context(subprocess.Popen(command, **owner))
            stack.callback(server.send_signal, signal.SIGQUIT)
            retry(lambda: run("pg_isready", env=env))
        yield env


@contextmanager
def holdfast(parent: Path, binary: str) -> Iterator[Callable[..., Any]]:
    """Runs three nodes. Yields a function that runs a verb on them and returns its JSON."""
    with ExitStack() as stack:
        folder = stack.enter_context(TemporaryDirectory(prefix="holdfast-", dir=parent))
        addresses = [f"127.0.0.1:{port}" for port in free_ports(6)]
        for n, (http, peer) in enumerate(zip(addresses[:3], addresses[3:], strict=True)):
            keys = [f"node.data_dir=n{n}", f"http.listen={http}", f"peer.listen={peer}"]
            command = [binary, "serve", *(f"--set={key}" for key in keys)]
            node = subprocess.Popen(command, cwd=folder, env={}, stderr=subprocess.DEVNULL)
            stack.callback(stack.enter_context(node).kill)
        urls = ",".join(f"http://{http}" for http in addresses[:3])

        def call(*verb: str) -> Any:
            return json.loads(run(binary, "--json", "--url", urls, *verb, cwd=folder, env={}))

        retry(lambda: call("cluster", "init", "--nodes", urls, "--shards", "1"))
        yield call
