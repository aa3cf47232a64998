"""The two Python clients: equal calls, their connections, cancellation, and stopping a reader."""

import asyncio
import inspect
import json
import os
import signal
import socket
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from dataclasses import fields, replace

import holdfast
import pytest
from holdfast import Client, Held, HoldfastError, Refused, Unknown
from holdfast.aio import AsyncClient, AsyncEvents
from proxy import Proxy, problem
from servers import free_addresses, serve
from test_catalogue import await_events, now
from test_clients import OPENAPI, Shop, bound
from test_stock import eventually

PATIENT = {"timeout": 60, "attempt_timeout": 30}


def calls_of(kind):
    names = [name for name in dir(kind) if not name.startswith("_")]
    return {name: getattr(kind, name) for name in names}


@pytest.mark.parametrize("pair", [(Client, AsyncClient), (holdfast.Events, AsyncEvents)])
def test_both_clients_have_the_same_documented_calls(pair):
    blocking, waiting = map(calls_of, pair)
    assert blocking.keys() == waiting.keys()
    for name in blocking:
        one, other = inspect.signature(blocking[name]), inspect.signature(waiting[name])
        assert one.parameters == other.parameters, name
        assert one.return_annotation == other.return_annotation.removeprefix("Async"), name
        assert blocking[name].__doc__ and waiting[name].__doc__, name
        assert not inspect.iscoroutinefunction(blocking[name]), name


def test_both_clients_have_the_same_settings():
    assert inspect.signature(Client) == inspect.signature(AsyncClient)


def test_types_match_the_document():
    schemas = OPENAPI["components"]["schemas"]
    definitions = {"ItemDefinition": "PutItem", "Region": "RegionSpec"}
    same = ["HoldRules", "SaleWindow", "WaitingList", "DrawSource", "BundlePart", "Row"]
    for name, schema in (definitions | {name: name for name in same}).items():
        kind = getattr(holdfast, name)
        assert kind.__annotations__.keys() == schemas[schema]["properties"].keys(), name
        assert kind.__required_keys__ == set(schemas[schema].get("required", [])), name
    for name, schema in {
        "Item": "Item",
        "Section": "Section",
        "Adjustment": "ItemAdjustment",
        "MovementPage": "MovementList",
        "StockCause": "StockCause",
    }.items():
        members = {field.name for field in fields(getattr(holdfast, name))}
        assert set(schemas[schema]["required"]) <= members <= schemas[schema]["properties"].keys()


@pytest.mark.parametrize("method", ["PUT", "DELETE", "POST"])
def test_change_without_a_key_leaves_once_on_a_reused_connection(connect, method):
    with Proxy(None, ["break", "404 not-found"], read_script=["404 not-found"]) as proxy:
        client = connect(proxy.url, **PATIENT)
        assert client.get_item("x") is None
        with pytest.raises(HoldfastError, match="outcome-unknown"):
            client.request(method, "/v1/items/x")
    assert len(proxy.requests) == 1


def test_client_follows_no_redirection_and_no_proxy_variable(connect, nodes, monkeypatch):
    shop = Shop(nodes, 1)
    with Proxy(shop.node, ["307"]) as proxy, Proxy(shop.node, ["pass"]) as other:
        for name in ["http_proxy", "all_proxy"]:
            monkeypatch.setenv(name, other.url)
        for name in ["no_proxy", "NO_PROXY"]:
            monkeypatch.delenv(name, raising=False)
        client = connect(proxy.url, tenant=shop.tenant, **PATIENT)
        assert "307: the answer is not from Holdfast" in client.place("x", key="k").detail
    assert (other.requests, shop.figures()["held"]) == ([], 0)


def test_names_that_look_like_directories_stay_names(connect, nodes):
    client = connect(nodes, tenant=Shop(nodes, 1).tenant, **PATIENT)
    for name in ["...", "a/../x", "%2E"]:
        assert client.put_item(name, {"total": 2}).item == client.get_item(name).item == name
    for name in [".", ".."]:
        with pytest.raises(HoldfastError, match="cannot put into a path"):
            client.put_item(name, {"total": 2})


def test_section_that_was_read_can_be_changed_at_its_revision(connect, nodes):
    client = connect(nodes, tenant=Shop(nodes, 0).tenant, **PATIENT)
    box = client.put_section("x", {"section": "box", "rows": [{"numbers": [1, 2]}]})
    client.put_section("x", replace(box, blocked=["2"]), if_match=box.revision)
    assert client.units("x") == {"box.1": "free", "box.2": "blocked"}
    with pytest.raises(HoldfastError, match="revision-mismatch"):
        client.put_section("x", replace(box, blocked=["1"]), if_match=box.revision)
    with pytest.raises(HoldfastError, match="revision-mismatch"):
        client.delete_item("x", if_match=client.get_item("x").revision + 1)


def test_pages_continue_where_the_events_stopped_and_include_empty_ones(connect, nodes):
    shop = Shop(nodes, 3)
    start = now(shop)
    shop.place_many(3)
    await_events(shop, start, "hold", 3)
    client = connect(nodes[0], tenant=shop.tenant, **PATIENT)
    events = client.events(after=start, types=["hold"], follow=False)
    first = next(iter(events))
    assert events.cursor == start
    [rest] = events.pages()
    assert len({first, *rest.events}) == len(rest.events) + 1 == 3
    assert events.cursor == rest.next != start
    quiet = client.events(after=start, types=["hold.shipped"], follow=False)
    [page] = quiet.pages()
    assert page.events == [] and quiet.cursor == page.next != start


def test_events_without_follow_report_an_outage(connect):
    with ExitStack() as stack, pytest.raises(HoldfastError, match="unavailable"):
        list(connect(f"http://{bound(stack)}", timeout=0.1).events(follow=False))


@pytest.fixture(scope="module")
def secured(binary, tmp_path_factory):
    """One node that needs TLS and a token. Yields its URL and the settings of a client."""
    folder, token = tmp_path_factory.mktemp("secured"), "t" * 43
    (folder / "token").touch(0o600)
    (folder / "token").write_text(token)
    http, peer = free_addresses(2)
    url = f"https://{http}"
    env = os.environ | {"HOLDFAST_URL": url, "HOLDFAST_CA": "ca/ca.pem"}
    env |= {"HOLDFAST_TOKEN_FILE": "token"}

    def command(line):
        return subprocess.run([binary, *line.split()], cwd=folder, env=env).returncode

    assert command("tls ca ca") == command("tls node ca --host 127.0.0.1 --to n") == 0
    keys = ["node.data_dir=data", "http.tls_cert=n/node.pem", "http.tls_key=n/node.key"]
    keys += ["access.mode=required", "access.operator_token_file=token"]
    with serve(binary, http, peer, *keys, cwd=folder):
        eventually(lambda: command(f"cluster init --nodes {url}"), lambda code: code == 0)
        yield url, {"ca_file": str(folder / "ca/ca.pem"), "token": token}


def test_secured_node_needs_the_authority_and_the_token(connect, secured, request):
    url, settings = secured
    client, item = connect(url, **settings, **PATIENT), request.node.name
    client.put_item(item, {"total": 1})
    assert isinstance(client.place(item, key="k"), Held)
    anonymous = connect(url, ca_file=settings["ca_file"], **PATIENT)
    assert anonymous.place(item, key="k2").reason == "unauthenticated"
    with pytest.raises(HoldfastError, match="unauthenticated"):
        list(anonymous.events())
    # Nothing leaves before the handshake, so the outcome is known.
    distrust = connect(url, token=settings["token"], timeout=1).confirm("hld_0", key="k")
    assert isinstance(distrust, Refused) and distrust.reason == "unavailable"


@pytest.mark.parametrize("step", ["stall", "429 too-many-requests 3600 tenant"])
@pytest.mark.parametrize("closer", ["thread", "signal"])
def test_close_ends_a_blocked_reader(step, closer):
    with Proxy(None, [], read_script=[step]) as proxy, ThreadPoolExecutor(1) as pool:
        events = Client(proxy.url, timeout=3600, attempt_timeout=3600).events(after="c")

        def close():
            eventually(lambda: proxy.reads, bool)
            if closer == "signal":
                signal.pthread_kill(threading.main_thread().ident, signal.SIGUSR1)
            else:
                events.close()

        previous = signal.signal(signal.SIGUSR1, lambda *_: events.close())
        closing = pool.submit(close)
        assert list(events) == []
        closing.result()
        signal.signal(signal.SIGUSR1, previous)
    assert (events.cursor, len(proxy.reads)) == ("c", 1)


class Signalled(BaseException):
    """Stands for `KeyboardInterrupt`, which would end pytest."""


@contextmanager
def unnoticed_signal():
    """Expects the block to end by a signal that interrupts no system call of the main thread.

    A signal that arrives just before a wait has that effect by chance. One that arrives in another
    thread always has it.
    """

    def handle(*_):
        raise Signalled

    previous = signal.signal(signal.SIGUSR1, handle)
    timer = threading.Timer(0.5, signal.raise_signal, [signal.SIGUSR1])
    began = time.monotonic()
    try:
        with pytest.raises(Signalled):
            timer.start()
            yield
    finally:
        timer.cancel()
        signal.signal(signal.SIGUSR1, previous)
    assert time.monotonic() - began < PATIENT["attempt_timeout"] - 1


@pytest.mark.parametrize("wait", ["events", "answer", "send"])
def test_signal_handler_runs_while_a_node_is_silent(wait):
    with socket.create_server(("127.0.0.1", 0)) as silent:
        client = Client(f"http://127.0.0.1:{silent.getsockname()[1]}", **PATIENT)
        # More than the buffers of both sockets hold.
        body = {"text": "x" * 16_000_000} if wait == "send" else {}
        with unnoticed_signal():
            if wait == "events":
                next(client.events())
            else:
                client.request("PUT", "/v1/items/x", body)


def test_signal_handler_runs_while_a_call_waits_for_a_batch():
    senders = holdfast._BATCHES_IN_FLIGHT
    with ThreadPoolExecutor(senders) as pool, Proxy(None, ["stall"]) as proxy:
        proxy.forward = lambda _: (400, json.dumps(problem(400, "invalid-request")).encode(), {})
        client = Client(proxy.url, **PATIENT)
        for key in range(senders):
            pool.submit(client.place, "x", key=str(key))
            assert proxy.stalled.acquire(timeout=30)
        try:
            with unnoticed_signal():
                client.place("x", key="queued")
            assert len(proxy.requests) == senders
        finally:
            proxy.resume.set()


async def stalled(proxy):
    assert await asyncio.to_thread(proxy.stalled.acquire, timeout=30)


def test_cancelled_reader_loses_nothing_and_close_ends_a_waiting_one(nodes):
    shop = Shop(nodes, 1)
    start = now(shop)
    hold = shop.client.place("x", key="k").hold

    async def scenario(proxy):
        async with AsyncClient(proxy.url, tenant=shop.tenant, **PATIENT) as client:
            events = client.events(after=start, types=["hold"])
            cancelled = asyncio.ensure_future(anext(events))
            await stalled(proxy)
            cancelled.cancel()
            await asyncio.wait([cancelled])
            assert (await anext(events)).hold.id == hold.id
            waiting = asyncio.ensure_future(anext(events, "ended"))
            await stalled(proxy)
            await events.close()
            assert await waiting == "ended"
        assert asyncio.all_tasks() == {asyncio.current_task()}

    with Proxy(shop.node, [], read_script=["stall", "pass", "stall"]) as proxy:
        asyncio.run(scenario(proxy))


def test_cancelled_caller_does_not_hurt_its_batch_and_finds_its_hold_again(nodes):
    shop = Shop(nodes, 3)

    async def scenario(proxy):
        async with AsyncClient(proxy.url, tenant=shop.tenant, **PATIENT) as client:
            first, *others = (asyncio.create_task(client.place("x", key=key)) for key in "abc")
            await stalled(proxy)
            first.cancel()
            await asyncio.wait([first])
            proxy.resume.set()
            assert [it.replayed for it in await asyncio.gather(*others)] == [False, False]
            assert first.cancelled() and (await client.place("x", key="a", again=True)).replayed

    with Proxy(shop.node, ["stall", "pass"]) as proxy:
        asyncio.run(scenario(proxy))
    assert [it.path for it in proxy.requests] == ["/v1/holds:batch", "/v1/items/x/holds"]
    assert shop.figures()["held"] == 3


def test_caller_that_is_cancelled_in_the_queue_is_never_sent(nodes):
    shop = Shop(nodes, 9)

    async def scenario(proxy):
        async with AsyncClient(proxy.url, tenant=shop.tenant, **PATIENT) as client:
            tasks = []
            for key in "abcde":
                tasks.append(asyncio.create_task(client.place("x", key=key)))
                await (stalled(proxy) if key in "ab" else asyncio.sleep(0))
            tasks[2].cancel()
            await asyncio.wait([tasks.pop(2)])
            proxy.resume.set()
            assert all(isinstance(it, Held) for it in await asyncio.gather(*tasks))

    with Proxy(shop.node, ["stall", "stall", "pass"]) as proxy:
        asyncio.run(scenario(proxy))
    assert [it["key"] for it in json.loads(proxy.requests[2].body)["operations"]] == ["d", "e"]
    assert shop.figures()["held"] == 4


def test_more_tasks_than_a_batch_or_the_connections_hold_all_get_their_answers(nodes):
    shop = Shop(nodes, 600)

    async def buy(client, key):
        placed = await client.place("x", key=key)
        return (
            placed if isinstance(placed, Refused) else await client.confirm(placed.hold.id, key=key)
        )

    async def scenario():
        async with AsyncClient(nodes, tenant=shop.tenant, **PATIENT) as client:
            return await asyncio.gather(*(buy(client, f"k{n}") for n in range(1_100)))

    results = asyncio.run(scenario())
    assert not any(isinstance(it, Unknown) for it in results)
    assert [it.reason for it in results if isinstance(it, Refused)] == ["sold-out"] * 500
    assert shop.figures() == {"held": 0, "sold": 600}


def test_client_moves_to_another_loop_only_after_it_is_closed(nodes):
    client = AsyncClient(nodes, tenant=Shop(nodes, 1).tenant, **PATIENT)
    loop = asyncio.new_event_loop()
    loop.run_until_complete(client.get_item("x"))
    with pytest.raises(RuntimeError, match="another event loop"):
        asyncio.run(client.place("x", key="k"))
    loop.run_until_complete(client.close())
    loop.close()

    async def place():
        async with client:
            return await client.place("x", key="k")

    assert asyncio.run(place()).replayed is False


class WithWarnings(Proxy):
    def forward(self, request):
        status, body, headers = super().forward(request)
        more = {"warning": "shipped", "undeliverable": [{"item": "cap", "quantity": 2}]}
        more |= {"sales": [{"id": "hld_1"}], "more_sales": True}
        return status, json.dumps(json.loads(body) | more).encode(), headers


def test_warning_of_a_return_and_erased_sales_are_logged(connect, nodes, caplog):
    shop = Shop(nodes, 1)
    with WithWarnings(shop.node, ["pass"]) as proxy:
        client = connect(proxy.url, tenant=shop.tenant, **PATIENT)
        hold = client.return_units(shop.prepare("confirm", "k"), key="back").hold
        client.delete_item("x", erase_sales=True)
    assert (hold.billable, hold.undeliverable[0].quantity) == (None, 2)
    assert caplog.messages == [
        f"the return of {hold.id}: 'shipped'",
        "deleting 'x' erased more than 1 of its paid sales, beginning with hld_1",
    ]
