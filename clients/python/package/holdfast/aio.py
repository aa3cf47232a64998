"""The client for asyncio. Needs aiohttp: install `holdfast-client[async]`.

The calls and their rules are those of `holdfast.Client`. This module only waits differently.
"""

from __future__ import annotations

import asyncio
import functools
import math
import time
from collections import defaultdict, deque
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from ssl import SSLContext
from typing import Any
from weakref import WeakValueDictionary

from . import (
    _ANSWER_BYTES_MAX,
    _CONNECT_SECONDS_MAX,
    _CROWDED,
    _DIAL_WAIT_SECONDS_MAX,
    _DIALS_MAX,
    _GRACE_SECONDS,
    _IDLE_SECONDS,
    _VANISHED,
    _WATCH_SECONDS,
    Event,
    EventPage,
    Json,
    _answer,
    _Attempt,
    _BaseClient,
    _BaseEvents,
    _Batch,
    _BatchQueue,
    _Call,
    _Queued,
    _Subject,
    _Turn,
    _Watch,
)

try:
    import aiohttp
    import yarl
    from aiohttp.client_proto import ResponseHandler
    from aiohttp.connector import Connection
except ModuleNotFoundError as error:
    raise ModuleNotFoundError(
        "holdfast.aio needs aiohttp: install holdfast-client with its extra, as "
        '"holdfast-client[async]", or run: pip install "aiohttp>=3.12"',
        name=error.name,
    ) from error

__all__ = ["AsyncClient", "AsyncEvents"]

# Further requests wait, so that a burst of tasks cannot use up the file descriptors. Waits for
# events are counted apart, because each keeps its connection for seconds.
_IN_FLIGHT_MAX = 256
# A paused item keeps its requests for seconds. These shares leave room for the other items, both
# before and after a node reports the stall.
_ONE_SUBJECT_MAX = _IN_FLIGHT_MAX // 2
_ALL_STALLED_MAX = _IN_FLIGHT_MAX // 4
# A connection takes several turns of the event loop, so a busy loop would abandon every dial. After
# a timeout that was noticed late, dials get this multiple of the delay in addition.
_DIAL_TURNS = 10


class _Slots:
    """A bound on the requests in flight. Further ones wait in order, the urgent ones first."""

    def __init__(self, count: int) -> None:
        self._free = count
        self._urgent: deque[asyncio.Future[None]] = deque()
        self._others: deque[asyncio.Future[None]] = deque()

    @asynccontextmanager
    async def take(self, turn: _Turn) -> AsyncIterator[bool]:
        """Gives whether a slot was taken before the turn's `send_by`."""
        offer: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        try:
            if self._free:
                self._free -= 1
                offer.set_result(None)
                yield True
            else:
                (self._urgent if turn.is_urgent else self._others).append(offer)
                await asyncio.wait([offer], timeout=turn.send_by - time.monotonic())
                yield offer.done() and time.monotonic() < turn.send_by
        finally:
            # An offer that cannot be cancelled has been given a slot.
            if not offer.cancel():
                self._release()

    def _release(self) -> None:
        while line := self._urgent or self._others:
            if not (offer := line.popleft()).cancelled():
                offer.set_result(None)
                return
        self._free += 1


class _NodePool:
    """The idle connections to one node, its dials, and the requests that wait for either."""

    def __init__(self) -> None:
        # Each connection, with the time since which it is idle. The oldest comes first.
        self.idle: dict[ResponseHandler, float] = {}
        self.dials = 0
        self._waiting: deque[asyncio.Future[None]] = deque()

    def has_idle(self) -> bool:
        while self.idle:
            oldest, since = next(iter(self.idle.items()))
            if oldest.is_connected() and time.monotonic() - since < _IDLE_SECONDS:
                return True
            del self.idle[oldest]
        return False

    async def wait_for_room(self, until: float) -> None:
        """Waits for an idle connection or for a turn to dial, whichever comes first."""
        while not self.has_idle() and self.dials >= _DIALS_MAX:
            if time.monotonic() >= until:
                raise asyncio.TimeoutError(_CROWDED)
            vacancy = asyncio.get_running_loop().create_future()
            self._waiting.append(vacancy)
            try:
                await asyncio.wait([vacancy], timeout=until - time.monotonic())
            except asyncio.CancelledError:
                self.wake_next()
                raise
            finally:
                vacancy.cancel()

    def keep(self, protocol: ResponseHandler) -> None:
        self.idle[protocol] = time.monotonic()
        self.wake_next()

    def wake_next(self) -> None:
        while self._waiting:
            if not (vacancy := self._waiting.popleft()).cancelled():
                vacancy.set_result(None)
                return


class _Connector(aiohttp.TCPConnector):
    """Opens few connections to a node at one time. aiohttp can only limit the open ones."""

    def __init__(self, tls: SSLContext | None) -> None:
        super().__init__(ssl=tls or True, limit=0, keepalive_timeout=_IDLE_SECONDS)
        self._node_pools: defaultdict[tuple[str | None, int | None], _NodePool]
        self._node_pools = defaultdict(_NodePool)
        self._dial_seconds = _CONNECT_SECONDS_MAX

    async def connect(
        self, req: aiohttp.ClientRequest, traces: list[Any], timeout: aiohttp.ClientTimeout
    ) -> Connection:
        pool = self._node_pools[req.url.host, req.url.port]
        until = time.monotonic() + (timeout.connect or math.inf)
        await pool.wait_for_room(min(until, time.monotonic() + _DIAL_WAIT_SECONDS_MAX))
        began = time.monotonic()
        dial_seconds = self._dial_seconds
        rest = aiohttp.ClientTimeout(
            connect=max(until - began, 0.001), sock_connect=dial_seconds, ceil_threshold=math.inf
        )
        # aiohttp hands out an idle connection without suspending, so only a dial stays counted.
        pool.dials += 1
        try:
            connection = await super().connect(req, traces, rest)
        except (aiohttp.ClientConnectorError, asyncio.TimeoutError):
            delay = max(time.monotonic() - began - dial_seconds, 0)
            self._dial_seconds = _CONNECT_SECONDS_MAX + _DIAL_TURNS * delay
            raise
        finally:
            pool.dials -= 1
            if pool.dials < _DIALS_MAX:
                pool.wake_next()
        if (protocol := connection.protocol) is not None:
            pool.idle.pop(protocol, None)
            connection.add_callback(functools.partial(pool.keep, protocol))
        return connection

    def close_idle(self, url: yarl.URL) -> None:
        idle = self._node_pools[url.host, url.port].idle
        for protocol in idle:
            if protocol.transport:
                # An orderly end of TLS would wait for the node.
                protocol.transport.abort()
        idle.clear()


class _Broken(Exception):
    """A connection failed after a request may have left."""


async def _send_once(
    request: aiohttp.ClientRequest, send: aiohttp.ClientHandlerType
) -> aiohttp.ClientResponse:
    """Hides a broken connection from aiohttp, which would repeat a GET, PUT or DELETE.

    The answer to that copy, such as a 404, would pass for the answer to the first.
    """
    try:
        return await send(request)
    except aiohttp.ClientConnectorError:
        raise
    except (aiohttp.ClientOSError, aiohttp.ServerDisconnectedError) as error:
        raise _Broken(error) from error


class AsyncClient(_BaseClient):
    """A connection to one cluster, with the parameters and calls of `holdfast.Client`.

    The tasks of one event loop may share it. Close it, or use `async with`.
    A cancelled call has an unknown outcome: repeat it as after `Unknown`.
    """

    def _reset(self) -> None:
        self._session: aiohttp.ClientSession | None = None
        self._loop: asyncio.AbstractEventLoop | None = None
        self._queue = _BatchQueue(self._stalls)
        self._callers: dict[_Queued, asyncio.Future[None]] = {}
        self._senders: set[asyncio.Task[None]] = set()
        self._is_dispatch_due = False
        self._linger_timer: asyncio.TimerHandle | None = None
        self._requests, self._long_polls = _Slots(_IN_FLIGHT_MAX), _Slots(_IN_FLIGHT_MAX)
        self._stalled_share = _Slots(_ALL_STALLED_MAX)
        self._shares: WeakValueDictionary[_Subject, _Slots] = WeakValueDictionary()

    def events(
        self,
        *,
        after: str | None = None,
        item: str | None = None,
        types: Sequence[str] | None = None,
        follow: bool = True,
    ) -> AsyncEvents:
        """Iterates over the events after a cursor, after `"now"`, or from the oldest one kept.

        With `follow`, it waits for new events and outlasts any outage. Without, it ends at the
        newest. A refusal, such as `cursor-expired`, raises `HoldfastError`.
        """
        return AsyncEvents(self, after, item, types, follow)

    async def close(self) -> None:
        """Closes the connections. Call it after the last call; a later call opens new ones."""
        # The batch of a cancelled call may still be on its way.
        while self._senders:
            await asyncio.wait(self._senders)
        session, self._session = self._session, None
        if session:
            await session.close()

    async def __aenter__(self) -> AsyncClient:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    def _own_session(self) -> aiohttp.ClientSession:
        if self._session is None:
            self._loop = asyncio.get_running_loop()
            self._session = aiohttp.ClientSession(
                connector=_Connector(self._tls),
                middlewares=[_send_once],
                cookie_jar=aiohttp.DummyCookieJar(),
                skip_auto_headers=["accept-encoding"],
                auto_decompress=False,
                trust_env=False,
            )
        if self._loop is not asyncio.get_running_loop():
            raise RuntimeError(
                "this AsyncClient has connections in another event loop: "
                "close it before that loop ends, or create one client for each loop"
            )
        return self._session

    def _slot(self, call: _Call, turn: _Turn) -> AbstractAsyncContextManager[bool]:
        # In the wrong loop, this raises before the call joins the queue.
        self._own_session()
        if call.wait_ends is not None:
            return self._long_polls.take(turn)
        if subject := call.subject():
            return self._slot_in_share(call, subject, turn)
        return self._requests.take(turn)

    @asynccontextmanager
    async def _slot_in_share(
        self, call: _Call, subject: frozenset[str], turn: _Turn
    ) -> AsyncIterator[bool]:
        # A void that waited behind the retries of stalled calls would leave its key unresolved.
        if self._stalls.find(subject) and not call.is_urgent:
            share = self._stalled_share
        elif (known := self._shares.get(subject)) is not None:
            share = known
        else:
            share = self._shares[subject] = _Slots(_ONE_SUBJECT_MAX)
        async with share.take(turn) as has_share:
            if has_share:
                async with self._requests.take(turn) as has_slot:
                    yield has_slot
            else:
                yield False

    async def _sleep(self, seconds: float) -> None:
        await asyncio.sleep(seconds)

    async def _join_batch(self, own: _Queued) -> bool:
        # In the wrong loop, this raises for the caller instead of for a sender.
        self._own_session()
        sent = self._callers[own] = asyncio.get_running_loop().create_future()
        self._queue.add(own)
        self._dispatch_soon()
        try:
            await asyncio.wait([sent], timeout=own.turn.send_by - time.monotonic())
        finally:
            if not own.taken:
                self._queue.remove(own)
                del self._callers[own]
        if own.taken:
            await asyncio.shield(sent)
        return own.taken

    def _dispatch_soon(self) -> None:
        """Dispatches in the next turn of the loop, so that this turn's callers share a batch."""
        if not self._is_dispatch_due:
            self._is_dispatch_due = True
            asyncio.get_running_loop().call_soon(self._dispatch)

    def _dispatch(self) -> None:
        """Starts every batch that has room."""
        self._is_dispatch_due = False
        # A linger may end after the last search for a batch, and must still get its timer.
        lingered = self._queue.seconds_of_linger()
        while first := self._queue.first_with_room():
            batch = self._queue.take(first)
            # A batch has a task of its own, which the cancellation of a caller cannot reach.
            sender = asyncio.create_task(self._send_batch(batch))
            self._senders.add(sender)
            sender.add_done_callback(functools.partial(self._finish_batch, batch))
        if self._linger_timer:
            self._linger_timer.cancel()
        if seconds := self._queue.seconds_of_linger() or lingered:
            self._linger_timer = asyncio.get_running_loop().call_later(seconds, self._dispatch)

    def _finish_batch(self, batch: _Batch, sender: asyncio.Task[None]) -> None:
        self._senders.discard(sender)
        self._queue.finish(batch)
        for queued in batch.members:
            self._callers.pop(queued).set_result(None)
        self._dispatch()

    def _close_idle(self, node: int) -> None:
        if self._session and isinstance(self._session.connector, _Connector):
            self._session.connector.close_idle(yarl.URL(self._nodes[node].geturl()))

    async def _transmit(
        self, node: int, call: _Call, headers: Mapping[str, str], until: float, watch: _Watch | None
    ) -> _Attempt:
        if watch is None:
            return await self._exchange(node, call, headers, until)
        exchange = asyncio.create_task(self._exchange(node, call, headers, until))
        tasks = [exchange]
        try:
            await asyncio.wait(tasks, timeout=_WATCH_SECONDS)
            if not exchange.done():
                tasks.append(asyncio.create_task(self._until_vanished(watch)))
                await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
            return (exchange if exchange.done() else tasks[-1]).result()
        finally:
            if unfinished := [task for task in tasks if task.cancel()]:
                await asyncio.wait(unfinished)

    async def _until_vanished(self, watch: _Watch) -> _Attempt:
        while not await self._has_vanished(watch):
            await asyncio.sleep(_WATCH_SECONDS)
        detail = f"{self._nodes[watch.node].netloc}: {_VANISHED}"
        return _Attempt("unanswered", detail, is_silent=True)

    async def _exchange(
        self, node: int, call: _Call, headers: Mapping[str, str], until: float
    ) -> _Attempt:
        url = self._nodes[node]
        left = max(until - time.monotonic(), 0.001)
        timeout = aiohttp.ClientTimeout(
            total=left + _GRACE_SECONDS, connect=left, ceil_threshold=math.inf
        )
        # Without `encoded`, yarl would resolve the name `%2E%2E` like a directory.
        target = yarl.URL(f"{yarl.URL(url.geturl())}{call.path}", encoded=True)
        try:
            async with self._own_session().request(
                call.method,
                target,
                data=call.data(),
                headers=headers,
                timeout=timeout,
                allow_redirects=False,
            ) as response:
                text = bytearray()
                while chunk := await response.content.read(_ANSWER_BYTES_MAX - len(text)):
                    text += chunk
        except (aiohttp.ClientConnectorError, aiohttp.ConnectionTimeoutError) as error:
            return _Attempt("retry", f"{url.netloc}: {error}", is_silent=True)
        except (_Broken, aiohttp.ClientError, OSError, asyncio.TimeoutError) as error:
            detail = f"{url.netloc}: {str(error) or 'timed out'}"
            return _Attempt("unanswered", detail, is_silent=True)
        return _answer(call, response.status, bytes(text), response.headers.get)


class AsyncEvents(_BaseEvents):
    """The iterator that `AsyncClient.events` returns. A cancelled step loses no event."""

    def __init__(self, client: AsyncClient, *arguments: Any) -> None:
        super().__init__(*arguments)
        self._client = client
        self._reading: asyncio.Task[EventPage] | None = None

    def __aiter__(self) -> AsyncEvents:
        return self

    async def __anext__(self) -> Event:
        if event := await self._next_event():
            return event
        raise StopAsyncIteration

    async def pages(self) -> AsyncIterator[EventPage]:
        """Yields whole pages, also empty ones, so that a quiet reader can store its cursor."""
        while page := await self._next_page():
            yield page

    async def close(self) -> None:
        """Ends the iteration at once. Another task may call it."""
        self._closed = True
        if self._reading:
            self._reading.cancel()
            await asyncio.wait([self._reading])

    async def __aenter__(self) -> AsyncEvents:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def _read(self, query: Json) -> EventPage | None:
        reading = asyncio.create_task(self._client._read_events(query, self._follow))
        self._reading = reading
        try:
            await asyncio.wait([reading])
        finally:
            reading.cancel()
        return None if reading.cancelled() else reading.result()
