"""The requests of a Worker share one TypeScript client in Cloudflare's workerd.

workerd drops the timers, connections and promises of a request that has ended. It also cancels a
request that waits only for the work of another.
"""

import http.client
import json
import shutil
import socket
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, suppress
from string import Template

import pytest
from proxy import Proxy
from servers import Process, suspended
from test_clients import HERE, ROOT, Shop

WORKERD = ROOT / ".ci/node_modules/.bin/workerd"
RUNTIMES = {
    "current": 'compatibilityDate = "2027-01-01"',
    # No `setImmediate`.
    "without-node": 'compatibilityDate = "2025-01-01"',
    # A promise continues in the request that resolves it, and not in the one that awaits it.
    "early": 'compatibilityDate = "2024-09-23", compatibilityFlags = ["nodejs_compat"]',
}
# The service `internet` lets the Worker connect to this machine only.
CONFIG = Template("""
using Workerd = import "/workerd/workerd.capnp";
const config :Workerd.Config = (
  sockets = [(name = "http", http = (), service = "shop")],
  services = [
    (name = "internet", network = (allow = ["127.0.0.1/32"])),
    (name = "shop", worker = (
      $runtime,
      modules = [
        (name = "worker.mjs", esModule = embed "worker.mjs"),
        (name = "holdfast.js", commonJsModule = embed "holdfast.js"),
        (name = "settings.json", json = embed "settings.json"),
      ],
    )),
  ],
);
""")
BUYERS = 100


class Worker:
    """The routes of worker.mjs."""

    def __init__(self, port):
        self.port = port

    def begin(self, route, argument=None):
        connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=120)
        connection.request("POST", f"/{route}", json.dumps(argument))
        return connection

    def call(self, route, argument=None):
        """Returns the answer, or `None` if the request has failed."""
        with closing(self.begin(route, argument)) as connection, suppress(ConnectionError):
            response = connection.getresponse()
            if response.status == 200:
                return json.load(response)
        return None

    def sell(self, prefix):
        """Runs each buyer's checkout in a request of its own, all at once. Counts the outcomes."""
        keys = [[f"{prefix}-{n}"] for n in range(BUYERS)]
        with ThreadPoolExecutor(BUYERS) as pool:
            answers = list(pool.map(lambda key: self.call("checkout", key), keys))
        return Counter(answer[0]["outcome"] if answer else "failed" for answer in answers)


@pytest.fixture(params=RUNTIMES)
def start_worker(request, tmp_path):
    """A function that starts workerd, with a client for a shop at these URLs."""

    def start(shop, urls, **options):
        options |= {"tenant": shop.tenant, "timeoutMs": 60_000}
        (tmp_path / "settings.json").write_text(json.dumps({"nodes": urls, "options": options}))
        (tmp_path / "config.capnp").write_text(CONFIG.substitute(runtime=RUNTIMES[request.param]))
        shutil.copy(HERE / "worker.mjs", tmp_path)
        shutil.copy(ROOT / "clients/typescript/dist/holdfast.js", tmp_path)
        with socket.create_server(("127.0.0.1", 0), backlog=2 * BUYERS) as listener:
            descriptor = listener.fileno()
            # Each thread would have its own client.
            flags = ["--multithreaded=off", f"--socket-fd=http={descriptor}"]
            command = [WORKERD, "serve", "config.capnp", *flags]
            stack.enter_context(Process(*command, cwd=tmp_path, pass_fds=[descriptor]))
            return Worker(listener.getsockname()[1])

    with ExitStack() as stack:
        yield start


def test_simultaneous_requests_all_buy(nodes, start_worker):
    shop = Shop(nodes, 2 * BUYERS)
    worker = start_worker(shop, nodes)
    assert worker.sell("cold") == {"sold": BUYERS}
    assert worker.sell("warm") == {"sold": BUYERS}
    assert shop.figures() == {"held": 0, "sold": 2 * BUYERS}


def test_batch_has_the_placements_of_one_request(shop_node, start_worker):
    shop = Shop(shop_node, BUYERS)
    baskets = [[f"{basket}-{n}" for n in range(10)] for basket in range(10)]
    with Proxy(shop.node, ["pass"]) as proxy, ThreadPoolExecutor(len(baskets)) as pool:
        worker = start_worker(shop, [proxy.url], attemptTimeoutMs=60_000)
        list(pool.map(lambda keys: worker.call("checkout", keys), baskets))
    batches = [json.loads(it.body) for it in proxy.requests if it.path == "/v1/holds:batch"]
    assert sorted([it["key"] for it in batch["operations"]] for batch in batches) == baskets
    assert shop.figures() == {"held": 0, "sold": BUYERS}


@pytest.mark.parametrize("ending", ["return", "abort"])
def test_request_that_ends_before_its_calls_leaves_nothing_behind(shop_node, start_worker, ending):
    shop = Shop(shop_node, BUYERS)
    worker = start_worker(shop, shop_node)
    assert worker.call(ending) == {"return": "returned", "abort": None}[ending]
    assert worker.sell("after") == {"sold": BUYERS}
    assert worker.call("events")["events"]


def test_request_that_hangs_and_is_cancelled_delays_no_other(shop_node, start_worker):
    shop = Shop(shop_node, 2 * BUYERS)
    with Proxy(shop.node, ["pass"], read_script=["stall", "silence"]) as proxy:
        worker = start_worker(shop, [proxy.url], attemptTimeoutMs=60_000)
        try:
            with closing(worker.begin("wait")):
                assert proxy.stalled.acquire(timeout=60)
                assert worker.sell("beside") == {"sold": BUYERS}
            assert worker.sell("after") == {"sold": BUYERS}
        finally:
            proxy.resume.set()


@pytest.mark.parametrize("start_worker", ["current"], indirect=True)
def test_requests_all_buy_while_a_node_is_silent_or_dead(start_cluster, processes, start_worker):
    urls = start_cluster()
    shop = Shop(urls, 3 * BUYERS)
    worker = start_worker(shop, urls)
    assert worker.sell("before") == {"sold": BUYERS}
    with suspended([processes[urls[0]].pid]):
        assert worker.sell("silent") == {"sold": BUYERS}
    # The client has moved on to the second node.
    processes[urls[1]].kill()
    assert worker.sell("dead") == {"sold": BUYERS}
    assert shop.figures() == {"held": 0, "sold": 3 * BUYERS}
