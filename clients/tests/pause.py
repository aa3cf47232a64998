"""A node with one paused item, and a conductor that orders the waves of a driver."""

import json
import math
import threading
from collections.abc import Callable

from holdfast import Json
from proxy import Proxy, Request, problem

Answer = tuple[int, bytes, dict[str, str]]
BATCH = "/v1/holds:batch"
UNKNOWN = problem(504, "outcome-unknown", detail="scripted")
# A node deadline of at least this many seconds is that of a whole attempt.
ATTEMPT_SECONDS_MIN = 15


class PausedNode(Proxy):
    """Treats the calls that contain one of `names` as a node treats an order on a paused bucket.

    Such a call gets a 504 at its request's deadline, and the rest of its batch waits as long.
    The first `quick_failures` get it at once. Every call passes after `resume`, which is also set
    once `resume_after` other calls are answered.
    """

    def __init__(
        self, node: str, names: list[str], quick_failures: int = 0, resume_after: float = math.inf
    ) -> None:
        self.names, self.quick_failures, self.resume_after = names, quick_failures, resume_after
        self.changed = threading.Condition()
        # The requests that have begun to wait, and the ones that have waited a whole attempt.
        self.waits, self.lost_attempts = 0, 0
        self.mixed_batches = 0
        super().__init__(node, ["pass"])

    def is_paused(self, text: str) -> bool:
        return any(name in text for name in self.names)

    def await_waits(self, count: int) -> None:
        with self.changed:
            self.changed.wait_for(lambda: self.waits >= count, 60)

    def forward(self, request: Request) -> Answer:
        operations = json.loads(request.body)["operations"] if request.path == BATCH else []
        if not self.is_paused(request.path + request.body.decode()):
            self.count_answered(len(operations) or 1)
            return super().forward(request)
        others = [it for it in operations if not self.is_paused(json.dumps(it))]
        with self.changed:
            self.mixed_batches += bool(others)
        if self.wait_for_resume(int(request.headers["holdfast-deadline-ms"]) / 1000):
            return super().forward(request)
        if not operations:
            return 504, json.dumps(UNKNOWN).encode(), {}
        decided = self.decide(request, others)
        self.count_answered(len(others))
        unknown = {"status": 504, "problem": UNKNOWN}
        results = [decided.pop(0) if it in others else unknown for it in operations]
        return 200, json.dumps({"results": results}).encode(), {}

    def count_answered(self, calls: int) -> None:
        with self.changed:
            self.resume_after -= calls
            if self.resume_after <= 0:
                self.resume.set()

    def wait_for_resume(self, seconds: float) -> bool:
        with self.changed:
            if self.quick_failures:
                self.quick_failures -= 1
                return False
            self.waits += 1
            self.changed.notify_all()
        if self.resume.wait(seconds):
            return True
        with self.changed:
            self.lost_attempts += seconds >= ATTEMPT_SECONDS_MIN
        if self.lost_attempts:
            # The test has failed, and need not wait for further attempts.
            self.resume.set()
        return False

    def decide(self, batch: Request, operations: list[Json]) -> list[Json]:
        if not operations:
            return []
        body = json.dumps({"operations": operations}).encode()
        headers = batch.headers | {"content-length": str(len(body))}
        _, answer, _ = super().forward(batch._replace(headers=headers, body=body))
        return json.loads(answer)["results"]


class Conductor(Proxy):
    """Answers a driver's `/begin/N` or `/end/N` once the step for that path has run."""

    def __init__(self, steps: dict[str, Callable[[], object]]) -> None:
        self.steps = steps
        super().__init__(None, [])

    def forward(self, request: Request) -> Answer:
        if step := self.steps.get(request.path):
            step()
        return 200, b"{}", {}
