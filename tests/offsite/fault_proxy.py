"""A proxy before the real server, with the failures that S3's documentation describes."""

import http.client
import socket
from collections.abc import Callable
from contextlib import closing, suppress
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qs, unquote, urlsplit


@dataclass
class Response:
    status: int
    body: bytes = b""
    headers: dict[str, str] = field(default_factory=dict)


@dataclass
class Request:
    port: int
    method: str
    target: str
    headers: dict[str, str]
    body: bytes

    @property
    def key(self) -> str:
        return unquote(urlsplit(self.target).path).split("/", 2)[2]

    @property
    def action(self) -> str:
        query = parse_qs(urlsplit(self.target).query, keep_blank_values=True)
        if "uploadId" in query:
            return {"PUT": "part", "POST": "complete", "DELETE": "abort"}[self.method]
        if "uploads" in query:
            return "begin"
        return "list" if "list-type" in query else self.method.lower()

    def forward(self) -> Response:
        with closing(http.client.HTTPConnection("127.0.0.1", self.port, timeout=120)) as link:
            link.request(self.method, self.target, self.body, self.headers)
            if len(self.body) < int(self.headers.get("content-length", 0)):
                link.sock.shutdown(socket.SHUT_WR)
            response = link.getresponse()
            names = ("etag", "content-range")
            headers = {name: value for name in names if (value := response.getheader(name))}
            return Response(response.status, response.read(), headers)


# Returns the response, or `None` to close the connection without one.
Fault = Callable[[Request], Response | None]


def error(status: int, code: str, headers: dict[str, str] | None = None) -> Fault:
    body = f'<?xml version="1.0"?>\n  <Error><Code>{code}</Code><Message>No.</Message></Error>'
    return lambda _: Response(status, body.encode(), headers or {})


def lose_response(request: Request) -> None:
    request.forward()


def cut_request(request: Request) -> None:
    request.body = request.body[: len(request.body) // 2]
    request.forward()


def cut_response(request: Request) -> Response:
    response = request.forward()
    response.headers["content-length"] = str(len(response.body))
    response.body = response.body[: len(response.body) // 2]
    return response


def flip_bit(request: Request) -> Response:
    request.body = bytes([request.body[0] ^ 1]) + request.body[1:]
    return request.forward()


class FaultProxy(ThreadingHTTPServer):
    """Each request takes the next of its action's `faults`, or else goes to `otherwise`."""

    request_queue_size = 128

    def __init__(self, port: int) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.port, self.url = port, f"http://127.0.0.1:{self.server_port}"
        self.faults: dict[str, list[Fault]] = {}
        self.otherwise: Fault = Request.forward
        self.actions: list[str] = []

    def respond(self, request: Request) -> Response | None:
        self.actions.append(request.action)
        try:
            fault = self.faults[request.action].pop(0)
        except LookupError:
            fault = self.otherwise
        return fault(request)


class Handler(BaseHTTPRequestHandler):
    server: FaultProxy

    def relay(self) -> None:
        headers = {name.lower(): value for name, value in self.headers.items()}
        with suppress(ConnectionError):
            body = self.rfile.read(int(headers.get("content-length", 0)))
            request = Request(self.server.port, self.command, self.path, headers, body)
            if response := self.server.respond(request):
                self.send_response_only(response.status)
                length = {"content-length": str(len(response.body))}
                for name, value in (length | response.headers).items():
                    self.send_header(name, value)
                self.end_headers()
                self.wfile.write(response.body)

    do_GET = do_PUT = do_POST = do_DELETE = relay
