"""Temporary PostgreSQL and Holdfast servers on free loopback ports, for examples and tests."""

import json
import os
import pwd
import secrets
import shutil
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, field
from itertools import count
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, TypeVar
from urllib.error import URLError
from urllib.request import ProxyHandler, build_opener

T = TypeVar("T")
START_SECONDS_MAX = 60
WAIT_SECONDS_MAX = 120
# Ignores the proxies of the environment, which cannot reach these servers.
DIRECT = build_opener(ProxyHandler({}))


class Failure(Exception):
    """The example cannot continue."""


def run_main(main: Callable[[], None]) -> None:
    """Runs an example so that a failure, Ctrl-C and SIGTERM all stop its servers."""
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        main()
    except (Failure, OSError) as error:
        sys.exit(f"error: {error}")
    except KeyboardInterrupt:
        sys.exit(130)


def run(*command: str | Path, **options: Any) -> str:
    """Returns a command's output. Raises `Failure` unless it succeeds."""
    done = subprocess.run(command, capture_output=True, text=True, check=False, **options)
    if done.returncode != 0:
        raise Failure(f"{command[0]} failed: {done.stderr or done.stdout}")
    return str(done.stdout).strip()


def retry(attempt: Callable[[], T], seconds: int = START_SECONDS_MAX) -> T:
    """Repeats a call while its server is starting."""
    deadline = time.monotonic() + seconds
    while True:
        try:
            return attempt()
        except (Failure, URLError):
            if time.monotonic() > deadline:
                raise
            time.sleep(0.1)


def wait_until(what: str, is_reached: Callable[[], bool]) -> None:
    deadline = time.monotonic() + WAIT_SECONDS_MAX
    while not is_reached():
        if time.monotonic() > deadline:
            raise Failure(f"not within {WAIT_SECONDS_MAX} s: {what}")
        time.sleep(0.03)


def find_postgres() -> None:
    """Adds Debian's folders of PostgreSQL to PATH. Raises `Failure` if it is not installed."""
    debian = sorted(Path("/usr/lib/postgresql").glob("*/bin"), reverse=True)
    os.environ["PATH"] = os.pathsep.join(map(str, [os.environ["PATH"], *debian]))
    if not shutil.which("initdb"):
        raise Failure("initdb was not found: install the PostgreSQL server")


_GIVEN_PORTS: set[int] = set()


def free_ports(count: int) -> list[int]:
    """Returns no port twice, because an empty or killed node leaves its ports unbound."""
    ports: list[int] = []
    while len(ports) < count:
        with socket.create_server(("127.0.0.1", 0)) as probe:
            if (port := probe.getsockname()[1]) not in _GIVEN_PORTS:
                _GIVEN_PORTS.add(port)
                ports.append(port)
    return ports


def free_addresses(count: int) -> list[str]:
    return [f"127.0.0.1:{port}" for port in free_ports(count)]


@contextmanager
def postgres(
    parent: Path,
    connections: int,
    standbys: int,
    *tuning: str,
    variables: dict[str, str] | None = None,
) -> Iterator[dict[str, str]]:
    """Runs a primary and its standbys with extra `key=value` settings and environment variables.

    Yields the environment for psql and pgbench.
    """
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
        owner: dict[str, Any] = {"cwd": folder, "env": env | (variables or {})}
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
            *(f"--{setting}" for setting in tuning),
        ]
        run("initdb", "-NEUTF8", "-Upostgres", "-Apassword", "--pwfile=password", "db0", **owner)
        for n, port in enumerate(ports):
            if n > 0:
                run("pg_basebackup", "-NR", "--checkpoint=fast", f"--pgdata=db{n}", **owner)
            command = ["postgres", f"-Ddb{n}", f"--port={port}", *settings]
            server = stack.enter_context(subprocess.Popen(command, **owner))
            stack.callback(server.send_signal, signal.SIGQUIT)
            retry(lambda: run("pg_isready", env=env))
        yield env


@contextmanager
def suspended(servers: list[int]) -> Iterator[None]:
    """Keeps these processes and their children off the processors."""
    # A stopped server starts no child and reaps none, so the children's ids stay theirs.
    with _stopped(servers), _stopped(children(servers)):
        yield


@contextmanager
def _stopped(pids: list[int]) -> Iterator[None]:
    # The shell resumes them when its input closes, so even if this script is killed. Its own
    # session shields it from Ctrl-C.
    resume = ["sh", "-c", 'read line; kill -CONT "$@" 2>/dev/null', "resume", *map(str, pids)]
    with subprocess.Popen(resume, stdin=subprocess.PIPE, start_new_session=True):
        for pid in pids:
            with suppress(ProcessLookupError):
                os.kill(pid, signal.SIGSTOP)
        yield


def children(parents: list[int]) -> list[int]:
    found = []
    for pid in filter(str.isdigit, os.listdir("/proc")):
        with suppress(OSError):  # The process has ended.
            stat = Path("/proc", pid, "stat").read_bytes()
            if int(stat.rpartition(b")")[2].split()[1]) in parents:
                found.append(int(pid))
    return found


class Process:
    """A child process that runs within a `with` block."""

    def __init__(self, *command: object, **options: Any) -> None:
        self._command, self._options = [str(word) for word in command], options
        self.kills = 0

    def __enter__(self) -> "Process":
        self.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.kill()

    def start(self, **variables: str) -> None:
        """Starts the program. If `variables` are given, they are its whole environment."""
        options: dict[str, Any] = self._options | ({"env": variables} if variables else {})
        self._child = subprocess.Popen(self._command, **options)

    @property
    def pid(self) -> int:
        return self._child.pid

    def resident_bytes(self) -> int:
        pages = Path(f"/proc/{self.pid}/statm").read_text().split()[1]
        return int(pages) * os.sysconf("SC_PAGE_SIZE")

    def kill(self) -> None:
        self._child.kill()
        self._child.wait()
        if self._child.stdin:
            self._child.stdin.close()

    def wait(self, seconds: float) -> int | None:
        """Returns the exit code, or `None` if the program still runs after that time."""
        with suppress(subprocess.TimeoutExpired):
            return self._child.wait(seconds)
        return None

    def restart(self) -> None:
        """Sends SIGKILL and starts the program again. Raises `Failure` if it had ended already."""
        if self._child.poll() is not None:
            raise Failure(f"{' '.join(self._command)} ended with {self._child.returncode}")
        self.kill()
        self.kills += 1
        self.start()


def python(*command: object, **variables: str) -> Process:
    """Prepares a script that finds this process's modules and sees only these variables."""
    env = variables | {"PYTHONPATH": os.pathsep.join(sys.path)}
    return Process(sys.executable, *command, env=env)


def serve(binary: str | Path, http: str, peer: str, *settings: str, **options: Any) -> Process:
    """Prepares a node on these addresses, with extra `key=value` settings."""
    keys = [f"http.listen={http}", f"peer.listen={peer}", *settings]
    # The node ends with this process, however that ends.
    flags = ["--stop-with-stdin", *(f"--set={key}" for key in keys)]
    return Process(binary, "serve", *flags, stdin=subprocess.PIPE, **options)


@contextmanager
def dev_node(binary: str | Path, *flags: str) -> Iterator[str]:
    """Runs `serve --dev`, and yields its URL once it sells."""
    command = [str(binary), "serve", "--dev", *flags]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as node:
        try:
            assert node.stdout
            yield node.stdout.readline().strip()
        finally:
            node.terminate()


@dataclass
class Cluster:
    """Running nodes. `urls` is separated by commas."""

    binary: str
    folder: str
    urls: str
    nodes: list[Process]
    kills: int = 0
    # The nodes' stderr, as for `subprocess`.
    log: Any = subprocess.DEVNULL
    # The nodes' whole environment.
    variables: dict[str, str] = field(default_factory=dict)

    def call(self, *verb: str, **variables: str) -> Any:
        """Runs a verb of the command line and returns its JSON."""
        # With `--url`, `cluster init` would also ask whatever runs on the default port.
        env = {"HOLDFAST_URL": self.urls} | variables
        return json.loads(run(self.binary, "--json", *verb, cwd=self.folder, env=env))

    def restart_next(self) -> None:
        """Kills and restarts one node, each in turn."""
        self.nodes[self.kills % len(self.nodes)].restart()
        self.kills += 1

    def members(self) -> list[Any]:
        """Returns the rows of `node list` for `urls`. The leader of shard 0 comes first."""
        urls, nodes = self.urls.split(","), self.call("node", "list")["nodes"]
        nodes = [node for node in nodes if f"http://{node['http_addr']}" in urls]
        return sorted(nodes, key=lambda node: 0 not in node.get("leads", []))

    def leaders(self) -> list[int]:
        """Returns each shard's leader. Raises `Failure` unless all nodes name the same."""
        views = []
        for url in self.urls.split(","):
            with DIRECT.open(f"{url}/admin/v1/cluster") as response:
                views.append([shard.get("leader") for shard in json.load(response)["shards"]])
        if None in views[0] or any(view != views[0] for view in views):
            raise Failure(f"the nodes do not agree on their leaders: {views}")
        return views[0]

    def lose_node(self) -> int:
        """Kills a node that does not lead shard 0, for good. Returns its id."""
        lost, urls = self.members()[-1], self.urls.split(",")
        n = urls.index(f"http://{lost['http_addr']}")
        self.nodes.pop(n).kill()
        self.urls = ",".join(urls[:n] + urls[n + 1 :])
        return int(lost["id"])

    @contextmanager
    def empty_node(self, *settings: str) -> Iterator[str]:
        """Runs a further node that belongs to no cluster yet. Yields its URL once it listens."""
        http, peer = free_addresses(2)
        data = next(f"n{n}" for n in count() if not Path(self.folder, f"n{n}").exists())
        keys = [f"node.data_dir={data}", *settings]
        options = {"cwd": self.folder, "env": self.variables, "stderr": self.log}
        with serve(self.binary, http, peer, *keys, **options) as node:
            self.nodes.append(node)
            retry(lambda: DIRECT.open(f"http://{http}/livez").close())
            yield f"http://{http}"


@contextmanager
def cluster(
    parent: Path,
    binary: str,
    *settings: str,
    shards: int | None = None,
    slots: int = 256,
    nodes: int = 3,
    log: Any = subprocess.DEVNULL,
    variables: dict[str, str] | None = None,
) -> Iterator[Cluster]:
    """Runs nodes with extra `key=value` settings. A number of `shards` gives homes by item."""
    if not (found := shutil.which(binary)):
        raise Failure(f"{binary} was not found: pass --holdfast")
    binary = os.path.abspath(found)
    with ExitStack() as stack:
        folder = stack.enter_context(TemporaryDirectory(prefix="holdfast-", dir=parent))
        running = Cluster(binary, folder, "", [], log=log, variables=variables or {})
        urls = ",".join(stack.enter_context(running.empty_node(*settings)) for _ in range(nodes))
        running.urls = urls
        Path(folder, "init.toml").write_text(f"[cluster]\nslots = {slots}\n")
        flags = [f"--shards={shards or 4}", "--config=init.toml"]
        # Every release takes the rule from this variable.
        homes = {"HOLDFAST_CLUSTER__HOMES": "item" if shards else "tenant"}
        retry(lambda: running.call("cluster", "init", "--nodes", urls, *flags, **homes))
        yield running
