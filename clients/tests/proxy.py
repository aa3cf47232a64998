"""A proxy in front of a real node that plays a script of faults, one step for each request.

The last step repeats. Reads have their own `read_script`, and pass by default. Steps:

    pass          forwards the request and its answer
    lose-answer   forwards the request, then closes the connection
    break         closes the connection without forwarding
    late          like break, and keeps the request for delivery after the call
    silence       neither forwards nor answers
    503 SLUG      answers with this problem without forwarding; without a slug, with HTML
    307           a redirection to the node
    429 SLUG S R  the same, with `Retry-After: S` and the reason R
    gateway 404 B forwards the request, and answers with this status and the body B of `FOREIGN`
    stall         like pass, after `resume` is set
    cut           forwards the request, and sends half of its answer
    as-released   like pass, but a returned cart is `hold-released` and does not show its lines
"""

import http.client
import json
import threading
import time
from collections import namedtuple
from contextlib import closing, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

Request = namedtuple("Request", "method path headers body")
PASSED = ("idempotent-replayed", "retry-after", "etag")
FOREIGN = {
    "json": {"message": "no route", "results": [7, {"status": 404, "problem": {}}]},
    "rfc": {"type": "https://gw/problems/not-found", "retry_same_key": False},
    "alike": {"type": "/problems/not-found", "retryable": False},
    "final": {"final": True, "state": "voided"},
    "path": {"type": "/problems/not-found", "retry_same_key": False, "reason": "unknown-path"},
}


def problem(status, slug, **more):
    """Returns a problem with the members by which a client knows a node's."""
    return {"type": f"/problems/{slug}", "status": status, "retry_same_key": status >= 500} | more


class Proxy(ThreadingHTTPServer):
    request_queue_size = 512

    def __init__(self, node, script, voids_pass=False, read_script=("pass",)):
        super().__init__(("127.0.0.1", 0), Handler)
        self.node, self.script, self.voids_pass = node, script, voids_pass
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.requests, self.reads, self.late, self.lock = [], [], [], threading.Lock()
        self.stalled, self.resume = threading.Semaphore(0), threading.Event()
        self.read_script, self.connections = read_script, 0
        # The times at which the requests and the reads have arrived.
        self.request_times, self.read_times = [], []
        threading.Thread(target=self.serve_forever, args=(0.01,), daemon=True).start()

    def verify_request(self, *_):
        self.connections += 1
        return True

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()

    def forward(self, request):
        """Repeats until the node decides, so that only the script's faults reach the client."""
        headers = request.headers | {"holdfast-deadline-ms": "10000"}
        headers.pop("holdfast-deadline-at", None)
        for _ in range(200):
            with closing(http.client.HTTPConnection(self.node, timeout=60)) as connection:
                connection.request(request.method, request.path, request.body, headers)
                response = connection.getresponse()
                body = response.read()
            if response.status < 500 or json.loads(body).get("reason") == "operator":
                break
            threading.Event().wait(0.05)
        return (
            response.status,
            body,
            {name: it for name in PASSED if (it := response.getheader(name))},
        )


def as_released(status, body, headers):
    answer = json.loads(body)
    hold = answer.get("hold", answer)
    if hold["state"] == "returned":
        hold = {name: it for name, it in hold.items() if name not in ("lines", "line_count")}
        return 409, json.dumps(problem(409, "hold-released", hold=hold)).encode(), {}
    return status, body, headers


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def log_message(self, *_):
        pass

    def handle(self):
        with suppress(ConnectionError):
            super().handle()

    def do_GET(self):
        self.play(self.server.read_script, self.server.reads, self.server.read_times)

    def do_POST(self):
        self.play(self.server.script, self.server.requests, self.server.request_times)

    do_PUT = do_DELETE = do_POST

    def play(self, script, seen, times):
        proxy = self.server
        headers = {name.lower(): value for name, value in self.headers.items()}
        length = int(headers.get("content-length", 0))
        request = Request(self.command, self.path, headers, self.rfile.read(length))
        if len(request.body) < length:
            self.close_connection = True
            return
        with proxy.lock:
            step = script[min(len(seen), len(script) - 1)]
            seen.append(self.path if self.command == "GET" else request)
            times.append(time.monotonic())
        if step == "pass" or (proxy.voids_pass and self.path.endswith("/void")):
            self.answer(*proxy.forward(request))
        elif step == "stall":
            proxy.stalled.release()
            proxy.resume.wait()
            self.answer(*proxy.forward(request))
        elif step == "as-released":
            self.answer(*as_released(*proxy.forward(request)))
        elif step == "cut":
            self.close_connection = True
            status, body, headers = proxy.forward(request)
            self.answer(status, body, headers, sent=len(body) // 2)
        elif step.startswith("gateway"):
            _, status, name = step.split()
            proxy.forward(request)
            body = json.dumps(FOREIGN[name] | {"status": int(status)}).encode()
            self.answer(int(status), body, {"retry-after": "1"} if status == "429" else {})
        elif step == "307":
            self.answer(307, b"", {"location": f"http://{proxy.node}{self.path}"})
        elif step[0].isdigit():
            status, slug, wait, reason = (step.split() + [None] * 3)[:4]
            scripted = problem(int(status), slug, detail="scripted", reason=reason)
            body = json.dumps(scripted).encode() if slug else b"<p>busy"
            self.answer(int(status), body, {"retry-after": wait} if wait else {})
        else:
            self.close_connection = True
            {
                "lose-answer": proxy.forward,
                "late": proxy.late.append,
                "silence": lambda _: self.rfile.read(1),
                "break": lambda _: None,
            }[step](request)

    def answer(self, status, body, headers, sent=None):
        self.send_response(status)
        self.send_header("content-length", str(len(body)))
        for name, value in headers.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body[:sent])
