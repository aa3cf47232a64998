"""Thousands of calls at once, and the line between a request that left and one that did not.

bursts.mjs has further cases of the TypeScript client, and tests/cli/client.rs of the Rust client.
"""

import asyncio
import os
import subprocess
import time
from contextlib import ExitStack

import pytest
from holdfast import Client, Done, Refused
from holdfast.aio import AsyncClient
from proxy import Proxy
from servers import free_addresses, serve
from test_clients import DRIVERS, HERE, NODE_TEST, Shop, bound
from test_stock import eventually

# The blocking client has as many requests in flight as its program has threads.
IN_FLIGHT_MAX = {"asyncio": 256, "typescript": 128, "rust": 256}


def adjustments(count):
    """Returns calls that no client batches."""
    options = [{"key": f"k{n}", "reason": "delivery"} for n in range(count)]
    return [{"call": "adjust", "target": "x", "value": 1, "options": each} for each in options]


@pytest.mark.parametrize("language", IN_FLIGHT_MAX)
def test_thousands_of_confirms_all_get_their_answers(nodes, language):
    shop = Shop(nodes, 3_000)
    keys = [{"key": f"k{n}", "buyer": "ann"} for n in range(3_000)]
    placed = shop.run(language, nodes, [dict(call="place", target="x", options=k) for k in keys])
    ids = [each["hold"]["id"] for each in placed]
    calls = [{"call": "confirm", "target": each, "options": {"key": "c"}} for each in ids]
    assert {each["outcome"] for each in shop.run(language, nodes, calls)} == {"done"}
    assert shop.figures() == {"held": 0, "sold": 3_000}


@pytest.mark.parametrize("language", IN_FLIGHT_MAX)
def test_burst_takes_few_connections(nodes, language):
    shop = Shop(nodes, 0)
    with Proxy(shop.node, ["pass"]) as proxy:
        results = shop.run(language, [proxy.url], adjustments(1_000))
    assert {each["outcome"] for each in results} == {"adjusted"}
    # A pool may dial for a request just before another connection becomes free.
    assert proxy.connections <= 2.5 * IN_FLIGHT_MAX[language]


@pytest.mark.parametrize("language", IN_FLIGHT_MAX)
def test_request_that_never_left_the_queue_is_refused_and_one_that_left_is_unknown(nodes, language):
    shop = Shop(nodes, 0)
    with Proxy(shop.node, ["silence"]) as proxy:
        results = shop.run(language, [proxy.url], adjustments(1_500), timeout_ms=3_000)
    unknown = {each["key"] for each in results if each["outcome"] == "unknown"}
    assert {request.headers["idempotency-key"] for request in proxy.requests} <= unknown
    # The call has time for three attempts.
    assert 0 < len(unknown) <= 3 * IN_FLIGHT_MAX[language]
    assert {each["reason"] for each in results if each["outcome"] != "unknown"} == {"unavailable"}


@pytest.mark.parametrize("language", ["python", "typescript"])
def test_later_failures_do_not_hide_the_answer_of_a_node(nodes, language):
    shop = Shop(nodes, 0)
    with Proxy(shop.node, ["503 item-paused", "break"]) as proxy:
        [result] = shop.run(language, [proxy.url], adjustments(1), timeout_ms=3_000)
    assert result["outcome"] == "unknown" and "scripted" in result["detail"], result


def test_typescript_client_keeps_its_bounds():
    subprocess.run([*NODE_TEST, HERE / "bursts.mjs"], check=True)


def test_waits_for_events_and_cancelled_calls_take_no_room_from_others(nodes):
    shop = Shop(nodes, 1)
    hold = shop.prepare("place", "k")

    async def scenario(proxy):
        async with AsyncClient(proxy.url, tenant=shop.tenant, timeout=60, attempt_timeout=60) as it:

            async def fill(path):
                tasks = [asyncio.create_task(it.request("GET", path)) for _ in range(300)]
                for _ in range(IN_FLIGHT_MAX["asyncio"]):
                    assert await asyncio.to_thread(proxy.stalled.acquire, timeout=60)
                return tasks

            async def cancel(tasks):
                for task in tasks:
                    task.cancel()
                await asyncio.wait(tasks)

            polls = await fill("/v1/events?wait_ms=20000")
            await cancel(await fill("/v1/self"))
            assert isinstance(await it.confirm(hold, key="c"), Done)
            await cancel(polls + await fill("/v1/self"))

    with Proxy(shop.node, ["pass"], read_script=["stall"]) as proxy:
        try:
            asyncio.run(scenario(proxy))
        finally:
            proxy.resume.set()


def test_busy_event_loop_still_connects(nodes):
    async def block():
        while True:
            asyncio.get_running_loop().call_soon(time.sleep, 1.1)
            await asyncio.sleep(0)

    async def scenario():
        async with AsyncClient(nodes[0], timeout=60, attempt_timeout=60) as client:
            blocker = asyncio.create_task(block())
            assert await client.request("GET", "/admin/v1/cluster")
            blocker.cancel()

    asyncio.run(scenario())


def test_connection_that_a_dead_node_has_closed_leaves_no_doubt(start_cluster, processes):
    url = start_cluster()[0]
    with Client(url, timeout=1) as client:
        eventually(lambda: client.confirm("hld_0", key="k"), lambda it: "problems" in str(it))
        processes[url].kill()
        result = client.confirm("hld_0", key="k")
    assert isinstance(result, Refused) and result.reason == "unavailable"


@pytest.fixture(scope="module")
def wiped(binary, start_cluster, tmp_path_factory):
    """Yields the URL of an empty node, those of a cluster that requires tokens, and a token."""
    folder, urls = tmp_path_factory.mktemp("wiped"), start_cluster()
    env = os.environ | {"HOLDFAST_URL": ",".join(urls)}
    create = "token create --name t --all-tenants --scope configure,sell,operate"
    token = subprocess.check_output([binary, *create.split()], env=env, text=True).strip()
    with Client(urls, token=token, timeout=60) as client:
        client.put_item("x", {"total": 9})
        client.request("PUT", "/admin/v1/access", {"mode": "required"}, key="require")
    http, peer = free_addresses(2)
    with serve(binary, http, peer, "node.data_dir=data", cwd=folder):
        ready = [binary, "ready", "--live", "--url", f"http://{http}"]
        eventually(lambda: subprocess.run(ready).returncode, lambda code: code == 0)
        yield f"http://{http}", urls, token


@pytest.mark.parametrize("language", DRIVERS)
def test_call_goes_on_after_a_node_that_lost_its_tokens(nodes, wiped, language):
    shop, (empty, urls, token) = Shop(nodes, 0, item=language, tenant="default"), wiped
    place = {"call": "place", "target": "x", "options": {"key": language, "buyer": "ann"}}
    read = {"call": "get", "target": "/admin/v1/cluster", "options": {}}
    assert shop.run(language, [empty, *urls], [place], token=token)[0]["outcome"] == "held"
    assert len(shop.run(language, [empty, *urls], [read], token=token)[0]["nodes"]) == 3
    with ExitStack() as stack:
        # The second round skips the empty node, and once stayed at the dead one for ever.
        script = ["503 not-serving", "pass"]
        busy = stack.enter_context(Proxy(urls[0].removeprefix("http://"), [], read_script=script))
        some = [empty, f"http://{bound(stack)}", busy.url]
        assert "nodes" in shop.run(language, some, [read], 20_000, token)[0]
    wrong = token[:-8] + "0" * 8
    with ExitStack() as stack:
        # Neither a node that is down nor an empty one hides that the token is wrong.
        some = [empty, f"http://{bound(stack)}", urls[0]]
        results = shop.run(language, some, [read, place], token=wrong)
    assert [each["reason"] for each in results] == ["unauthenticated"] * 2


def test_call_near_its_deadline_does_not_shorten_the_batch_of_later_calls(shop_node, monkeypatch):
    shop = Shop(shop_node, 2)
    holds = [shop.prepare("place", key) for key in ("early", "later")]
    monotonic = time.monotonic

    async def confirm_later():
        monkeypatch.setattr(time, "monotonic", lambda: monotonic() + 500)
        return await client.confirm(holds[1], key="later")

    async def confirm_both():
        async with client:
            return await asyncio.gather(client.confirm(holds[0], key="early"), confirm_later())

    client = AsyncClient(shop_node, tenant=shop.tenant, timeout=600, attempt_timeout=200)
    early, later = asyncio.run(confirm_both())
    assert (early.reason, type(later)) == ("unavailable", Done)
