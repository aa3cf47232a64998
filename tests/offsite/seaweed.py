"""A real S3 server on the loopback. Tests inspect its objects through SeaweedFS's own file API."""

import json
import secrets
import socket
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from urllib.error import HTTPError
from urllib.parse import quote
from urllib.request import Request

from servers import DIRECT, Process, retry, wait_until

BUCKET = "shop-backups"
SERVICES = ("master", "volume", "filer", "s3")


@contextmanager
def reserved_ports(count: int) -> Iterator[list[int]]:
    """Yields ports that the system gives to nobody else, even while their servers are down."""
    with ExitStack() as stack:
        held = [stack.enter_context(socket.socket()) for _ in range(count)]
        for each in held:
            each.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            each.bind(("127.0.0.1", 0))
        yield [each.getsockname()[1] for each in held]


class Seaweed:
    """A server with one bucket and one access key."""

    def __init__(self, folder: Path, ports: list[int]) -> None:
        self.filer_port, self.port = ports[2:4]
        self.url = f"http://127.0.0.1:{self.port}"
        self.key_id, self.secret = secrets.token_hex(10), secrets.token_hex(20) + "/+"
        key = {"accessKey": self.key_id, "secretKey": self.secret}
        user = {"name": "backup", "credentials": [key], "actions": ["Read", "Write", "List"]}
        (folder / "s3.json").write_text(json.dumps({"identities": [user]}))
        flags = (
            "-dir=. -ip=127.0.0.1 -ip.bind=127.0.0.1 -master.telemetry=false -master.peers=none "
            "-volume.max=32 -s3 -s3.config=s3.json -s3.port.iceberg=0 "
            "-s3.localSocket=s3.sock -filer.localSocket=filer.sock"
        )
        for service, http, grpc in zip(SERVICES, ports[:4], ports[4:], strict=True):
            flags += f" -{service}.port={http} -{service}.port.grpc={grpc}"
        self.process = Process("weed", "-logdir=.", "server", *flags.split(), cwd=folder)

    def listens(self) -> bool:
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", self.port)) == 0

    def call(self, method: str, key: str, body: bytes | None = None, query: str = "") -> bytes:
        url = f"http://127.0.0.1:{self.filer_port}/buckets/{BUCKET}/{quote(key)}{query}"
        headers = {"accept": "application/json", "content-type": "application/octet-stream"}
        with DIRECT.open(Request(url, body, headers, method=method), timeout=120) as response:
            return bytes(response.read())

    def list_keys(self, prefix: str) -> list[str]:
        try:
            entries = json.loads(self.call("GET", f"{prefix}/", query="?limit=10000"))["Entries"]
        except HTTPError as error:
            assert error.code == 404
            return []
        return [entry["FullPath"].removeprefix(f"/buckets/{BUCKET}/") for entry in entries or []]


@contextmanager
def seaweed(folder: Path) -> Iterator[Seaweed]:
    with reserved_ports(2 * len(SERVICES)) as ports:
        server = Seaweed(folder, ports)
        try:
            with server.process:
                wait_until("the S3 server listens", server.listens)
                # This creates the bucket and its volumes.
                retry(lambda: server.call("PUT", "ready/probe", b"ready"))
                yield server
        finally:
            # No flag moves these sockets.
            for service, port in zip(SERVICES, ports[4:], strict=True):
                Path(f"/tmp/seaweedfs-{service}-grpc-{port}.sock").unlink(missing_ok=True)
