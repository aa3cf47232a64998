"""Webhooks over https, verified by the standard's own library."""

import ssl
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from queue import Queue

from holdfast import Client
from servers import cluster, free_addresses, retry, run, serve, wait_until
from standardwebhooks import Webhook

Requests = Queue[tuple[bytes, dict[str, str]]]


@contextmanager
def receiver(binary: Path, ca: Path, requests: Requests) -> Iterator[str]:
    """Serves https with a certificate from a new authority. Yields its origin."""

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            requests.put((self.rfile.read(int(self.headers["content-length"])), dict(self.headers)))
            self.send_response(204)
            self.end_headers()

    run(binary, "tls", "ca", ca)
    run(binary, "tls", "node", ca, "--host=127.0.0.1", f"--to={ca}-server")
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(f"{ca}-server/node.pem", f"{ca}-server/node.key")
    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        server.socket = tls.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever).start()
        try:
            yield f"https://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()


def test_delivery_needs_a_trusted_certificate_and_verifies(binary: Path, tmp_path: Path) -> None:
    requests, trust = Requests(), f"events.webhook_ca={tmp_path}/trusted/ca.pem"
    with (
        receiver(binary, tmp_path / "trusted", requests) as good,
        receiver(binary, tmp_path / "unknown", requests) as bad,
        cluster(tmp_path, str(binary), trust, f"events.webhook_origins={good},{bad}") as nodes,
    ):
        client, path = Client(nodes.urls, timeout=60), "/v1/webhooks/orders"
        old = client.request("PUT", path, {"url": bad, "type": "hold"}, key="retry")
        client.request("PUT", "/v1/items/lamp", {"total": 1}, key="create")
        client.place("lamp", key="k", buyer='Zoë "Z"')
        wait_until("TLS fails", lambda: client.request("GET", path)["reason"] == "tls")
        assert requests.empty()

        settings = {"url": good, "type": "hold", "secret_version": 2}
        new = client.request("PUT", path, settings, key="retry")
        body, headers = requests.get(timeout=60)
        assert old["secret"] != new["secret"]
        for hook in old, new:
            [event] = Webhook(hook["secret"]).verify(body, headers)
            assert (event["type"], event["data"]["buyer"]) == ("hold.placed", 'Zoë "Z"')


def test_node_without_authorities_names_that_cause(binary: Path, tmp_path: Path) -> None:
    http, peer = free_addresses(2)
    log, path = tmp_path / "log", "/v1/webhooks/orders"
    with receiver(binary, tmp_path / "ca", Requests()) as url, log.open("w") as stderr:
        keys = ["node.data_dir=n", f"events.webhook_origins={url}"]
        env = {"SSL_CERT_FILE": "/dev/null"}
        with serve(binary, http, peer, *keys, cwd=tmp_path, env=env, stderr=stderr):
            wait_until("a warning", lambda: "no certificate authorities" in log.read_text())
            init = ["cluster", "init", f"--nodes=http://{http}", f"--url=http://{http}"]
            retry(lambda: run(binary, *init, "--shards=1", cwd=tmp_path))
            client = Client(f"http://{http}", timeout=60)
            client.request("PUT", path, {"url": url}, key="retry")
            client.request("PUT", "/v1/items/lamp", {"total": 1}, key="create")
            wait_until("TLS fails", lambda: client.request("GET", path)["reason"] == "tls")
            assert "ca-certificates" in client.request("GET", path)["detail"]


def test_recovery_stops_a_webhook_and_keeps_its_secret(binary: Path, tmp_path: Path) -> None:
    requests, path = Requests(), "/v1/webhooks/orders"
    with receiver(binary, tmp_path / "ca", requests) as url:
        keys = [f"events.webhook_ca={tmp_path}/ca/ca.pem", f"events.webhook_origins={url}"]
        with cluster(tmp_path, str(binary), *keys, shards=1) as nodes:
            # Without node 2, node 0 must store each entry.
            nodes.nodes[2].kill()
            hook = Client(nodes.urls, timeout=60).request("PUT", path, {"url": url}, key="retry")
            for node in nodes.nodes:
                node.kill()
            flags = "--accept-loss", "--no-sales", "--yes"
            nodes.call("recover", "n0", f"--to={tmp_path}/new", *flags)
        http, peer = free_addresses(2)
        with serve(binary, http, peer, "node.data_dir=new", *keys, cwd=tmp_path):
            client = Client(f"http://{http}", timeout=60)
            wait_until("a stop", lambda: client.request("GET", path)["reason"] == "other-cluster")
            client.request("PUT", path, {"url": url, "after": "now"}, key="retry")
            client.request("PUT", "/v1/items/lamp", {"total": 1}, key="create")
            assert Webhook(hook["secret"]).verify(*requests.get(timeout=60))[0]["subject"] == "lamp"
