"""Temporary nginx servers on the loopback, among them the example of the manual."""

import re
import resource
import shutil
import socket
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from string import Template
from tempfile import TemporaryDirectory
from typing import Any

from servers import Failure, Process, wait_until

NGINX = shutil.which("nginx") or shutil.which("nginx", path="/usr/sbin")
PAGE = Path(__file__).resolve().parents[2] / "docs/operating/balancers.md"
# The name that the manual's nginx expects in the certificate of every node.
TLS_NAME = "holdfast.internal"
# Without a master there is only one process, so a kill leaves no worker behind.
CONFIG = Template("""
daemon off;
master_process off;
pid nginx.pid;
events {
    worker_connections 16384;
}
http {
    access_log off;
    client_body_temp_path temporary;
    proxy_temp_path temporary;
    fastcgi_temp_path temporary;
    scgi_temp_path temporary;
    uwsgi_temp_path temporary;
    $http
}
""")


@contextmanager
def nginx(folder: Path, http: str, port: int, log: Any = None) -> Iterator[Process]:
    """Runs nginx in `folder` with this content of its `http` block, which listens on `port`.

    `log` is its stderr, as for `subprocess`.
    """
    if not NGINX:
        raise Failure("nginx was not found: install it")
    (folder / "nginx.conf").write_text(CONFIG.substitute(http=http))
    with Process(NGINX, "-p", folder, "-c", "nginx.conf", "-e", "stderr", stderr=log) as server:
        # Only a worker would apply `worker_rlimit_nofile`.
        _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
        resource.prlimit(server.pid, resource.RLIMIT_NOFILE, (files_max, files_max))
        wait_until("nginx listens", lambda: _has_started(server, port))
        yield server


@contextmanager
def manual_nginx(
    nodes: Sequence[str],
    port: int,
    *,
    ca_file: Path | None = None,
    limit: int | bool = True,
    log: Any = None,
) -> Iterator[Process]:
    """Runs the manual's example on `port`, in front of nodes at these `host:port` addresses.

    With a `ca_file` it calls them by TLS, and their certificates must name `TLS_NAME`.
    `limit` is a number of placements, `True` for the manual's, or `False` for none.
    """
    http, tls_lines = re.findall(r"(?ms)^```nginx\n(.*?)^```", PAGE.read_text())
    http = _replace(http, r"listen 8080;", f"listen 127.0.0.1:{port};")
    http = _replace(http, r" *server n[23]\.example\.com:7101 .*\n", "")
    servers = "".join(rf"server {node} \1" for node in nodes)
    http = _replace(http, r"server n1\.example\.com:7101 (.*\n)", servers)
    if ca_file:
        http = _replace(http, r"proxy_pass .*\n", tls_lines)
        http = _replace(http, r"/etc/nginx/holdfast-ca\.pem", f'"{ca_file.resolve()}"')
    if limit is not True:
        http = _replace(http, r"(limit_conn \w+) \d+;", rf"\1 {limit};" if limit else "")
    with TemporaryDirectory(prefix="nginx-") as folder, nginx(Path(folder), http, port, log) as it:
        yield it


def _replace(config: str, pattern: str, replacement: str) -> str:
    config, count = re.subn(pattern, replacement, config)
    if count == 0:
        raise Failure(f"the nginx example of {PAGE.name} has no `{pattern}`")
    return config


def _has_started(server: Process, port: int) -> bool:
    if (code := server.wait(0)) is not None:
        raise Failure(f"nginx ended with {code}: see its log")
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0
