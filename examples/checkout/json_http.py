"""JSON over HTTP on the loopback, between the customers, the shop and the payment service."""

import json
import threading
import time
from collections.abc import Callable, Mapping
from contextlib import closing, suppress
from http.client import HTTPConnection, HTTPException
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import urlsplit

from holdfast import Json

TIMEOUT_SECONDS = 1.0
RETRY_SECONDS_MAX = 60


class Unanswered(Exception):
    """The request may or may not take effect."""


def post(url: str, body: Json) -> Json:
    """Sends a request once. Raises `Unanswered`."""
    parts = urlsplit(url)
    try:
        with closing(HTTPConnection(parts.netloc, timeout=TIMEOUT_SECONDS)) as connection:
            connection.request("POST", parts.path, json.dumps(body))
            return dict(json.load(connection.getresponse()))
    except (OSError, HTTPException, ValueError) as error:
        raise Unanswered(f"{url}: {error}") from error


def post_until_answered(url: str, body: Json) -> Json:
    deadline = time.monotonic() + RETRY_SECONDS_MAX
    while time.monotonic() < deadline:
        with suppress(Unanswered):
            return post(url, body)
        time.sleep(0.1)
    return post(url, body)


def serve(port: int, routes: Mapping[str, Callable[..., str | None]]) -> None:
    """Serves in the background. A route takes the body's members and returns a status."""

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            # Either side may be killed. The connection then closes, and the caller retries.
            with suppress(Unanswered, ConnectionError, json.JSONDecodeError):
                body = json.loads(self.rfile.read(int(self.headers["content-length"])))
                status = routes[self.path](**body)
                self.send_response_only(200)
                self.end_headers()
                self.wfile.write(json.dumps({"status": status}).encode())

    server = ThreadingHTTPServer(("127.0.0.1", port), Handler)
    server.socket.listen(128)
    threading.Thread(target=server.serve_forever, daemon=True).start()
