"""The client for asyncio. Needs aiohttp: install `holdfast-client[async]`.

The calls and their rules are those of `holdfast.Client`. This module only waits differently.
"""

from __future__ import annotations

import asyncio
import functools
import itertools
import math
import time
from collections import deque
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from ssl import SSLContext
from typing import Any, cast
from urllib.parse import SplitResult
from weakref import WeakValueDictionary

from . import (
    _ANSWER_BYTES_MAX,
    _CONNECT_SECONDS_MAX,
    _CROWDED,
    _DIAL_WAIT_SECONDS_MAX,
    _GRACE_SECONDS,
    _IDLE_SECONDS,
    _LANES,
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
    _Lane,
    _Pool,
    _Queued,
    _Reserve,
    _Subject,
    _Turn,
    _Watch,
)

try:
    import aiohttp
    import yarl
    from aiohttp.client_proto import ResponseHandler
    from aiohttp.client_reqrep import ConnectionKey
    from aiohttp.connector import Connection
except ModuleNotFoundError as error:
    raise ModuleNotFoundError(
        "holdfast.aio needs aiohttp: install holdfast-client with its extra, as "
        '"holdfast-client[async]", or run: pip install "aiohttp>=3.12"',
        name=error.name,
    ) from error

__all__ = ["AsyncClient", "AsyncEvents"]

# Further requests of a lane wait, so that a burst of tasks cannot use up the file descriptors.
# Waits for events are counted apart, because each keeps its connection for seconds.
_IN_FLIGHT_MAX = 256
# A paused item keeps its requests for seconds. These shares leave room for the other items, both
# before and after a node reports the stall.
_ONE_SUBJECT_MAX = _IN_FLIGHT_MAX // 2
_ALL_STALLED_MAX = _IN_FLIGHT_MAX // 4
# A connection takes several turns of the event loop, so a busy loop would abandon every dial. After
# a timeout that was noticed late, dials get this multiple of the delay in addition.
_DIAL_TURNS = 10


class _Slots:
    """A bound on the requests in flight. Further ones wait in order, those in doubt first."""

    def __init__(self, count: int) -> None:
        self._free = count
        self._first: deque[asyncio.Future[None]] = deque()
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
                (self._first if turn.goes_first else self._others).append(offer)
                await asyncio.wait([offer], timeout=turn.send_by - time.monotonic())
                yield offer.done() and time.monotonic() < turn.send_by
        finally:
            # An offer that cannot be cancelled has been given a slot.
            if not offer.cancel():
                self._release()

    def _release(self) -> None:
        while line := self._first or self._others:
            if not (offer := line.popleft()).cancelled():
                offer.set_result(None)
                return
        self._free += 1


class _LaneSlots:
    """The bounds on one lane's requests in flight: on all of them, and on each subject's."""

    def __init__(self) -> None:
        self.requests = _Slots(_IN_FLIGHT_MAX)
        self._stalled_share = _Slots(_ALL_STALLED_MAX)
        self._shares: WeakValueDictionary[_Subject, _Slots] = WeakValueDictionary()

    @asynccontextmanager
    async def take_in_share(
        self, subject: _Subject, turn: _Turn, is_stalled: bool
    ) -> AsyncIterator[bool]:
        if is_stalled:
            share = self._stalled_share
        elif (known := self._shares.get(subject)) is not None:
            share = known
        else:
            share = self._shares[subject] = _Slots(_ONE_SUBJECT_MAX)
        async with share.take(turn) as has_share:
            if has_share:
                async with self.requests.take(turn) as has_slot:
                    yield has_slot
            else:
                yield False


class _Broken(Exception):
    """A connection failed after a request may have left."""


class _Link:
    """One connection, from the start of its dial."""

    _numbers = itertools.count()

    def __init__(self, on_dialled: Callable[[bool], None]) -> None:
        self.number = next(self._numbers)
        self.protocol: ResponseHandler | None = None
        self._on_dialled: Callable[[bool], None] | None = on_dialled

    def is_open(self) -> bool:
        return self.protocol is not None and self.protocol.is_connected()

    def end_dial(self) -> None:
        """Reports once that the dial has ended, and whether it has connected."""
        if self._on_dialled:
            self._on_dialled(self.protocol is not None)
            self._on_dialled = None

    async def send_once(
        self, request: aiohttp.ClientRequest, send: aiohttp.ClientHandlerType
    ) -> aiohttp.ClientResponse:
        """Sends a request on this connection, as a middleware.

        It hides a broken connection from aiohttp, which would repeat a GET, PUT or DELETE. The
        answer to that copy, such as a 404, would pass for the answer to the first.
        """
        cast(_Request, request).link = self
        try:
            return await send(request)
        except aiohttp.ClientConnectorError:
            raise
        except (aiohttp.ClientOSError, aiohttp.ServerDisconnectedError) as error:
            raise _Broken(error) from error


class _Request(aiohttp.ClientRequest):
    """A request for one `link`. aiohttp would give it any idle connection, also a reserved one."""

    link: _Link

    @property
    def connection_key(self) -> ConnectionKey:
        # aiohttp pools its connections by this key. Without a proxy, the member has no other use.
        return super().connection_key._replace(proxy_headers_hash=self.link.number)


class _LinkPool(_Pool[_Link]):
    """A pool whose tasks wait on futures."""

    def __init__(self, reserve: _Reserve) -> None:
        super().__init__(reserve)
        self._waiting: dict[_Lane, deque[asyncio.Future[None]]] = {it: deque() for it in _LANES}

    async def reuse_or_dial(self, lane: _Lane, until: float) -> _Link | None:
        """Waits for an idle connection or for a turn to dial. Returns `None` if neither comes."""
        ends = min(until, time.monotonic() + _DIAL_WAIT_SECONDS_MAX)
        while not (link := self.reuse(lane)) and not self.may_dial(lane):
            if (left := ends - time.monotonic()) <= 0:
                return None
            vacancy = asyncio.get_running_loop().create_future()
            self._waiting[lane].append(vacancy)
            try:
                await asyncio.wait([vacancy], timeout=left)
            except asyncio.CancelledError:
                self.wake_next(lane)
                raise
            finally:
                vacancy.cancel()
        if link:
            # The request may have been woken for a turn to dial, which it no longer needs.
            if self.may_dial(lane):
                self.wake_next(lane)
            return link
        self.begin_dial(lane)
        return _Link(functools.partial(self.end_dial, lane))

    def wake_next(self, lane: _Lane) -> None:
        while self._waiting[lane]:
            if not (vacancy := self._waiting[lane].popleft()).cancelled():
                vacancy.set_result(None)
                return

    def _is_open(self, connection: _Link) -> bool:
        return connection.is_open()

    def _close(self, connection: _Link) -> None:
        if connection.protocol is not None and connection.protocol.transport:
            # An orderly end of TLS would wait for the node.
            connection.protocol.transport.abort()


class _Connector(aiohttp.TCPConnector):
    """Limits the time of a dial, and reports its end to the request's link."""

    def __init__(self, tls: SSLContext | None) -> None:
        super().__init__(ssl=tls or True, limit=0, keepalive_timeout=_IDLE_SECONDS)
        self._dial_seconds = _CONNECT_SECONDS_MAX

    async def connect(
        self, req: aiohttp.ClientRequest, traces: list[Any], timeout: aiohttp.ClientTimeout
    ) -> Connection:
        link = cast(_Request, req).link
        began = time.monotonic()
        dial_seconds = self._dial_seconds
        limits = aiohttp.ClientTimeout(
            connect=timeout.connect, sock_connect=dial_seconds, ceil_threshold=math.inf
        )
        try:
            connection = await super().connect(req, traces, limits)
        except (aiohttp.ClientConnectorError, asyncio.TimeoutError):
            delay = max(time.monotonic() - began - dial_seconds, 0)
            self._dial_seconds = _CONNECT_SECONDS_MAX + _DIAL_TURNS * delay
            raise
        link.protocol = connection.protocol
        link.end_dial()
        return connection


class AsyncClient(_BaseClient):
    """A connection to one cluster, with the parameters and calls of `holdfast.Client`.

    The tasks of one event loop may share it. Close it, or use `async with`.
    A cancelled call has an unknown outcome: repeat it as after `Unknown`.
    """

    def _reset(self) -> None:
        super()._reset()
        self._session: aiohttp.ClientSession | None = None
        self._loop: asyncio.AbstractEventLoop | None = None
        self._pools = [_LinkPool(self._reserve) for _ in self._nodes]
        self._queues = {lane: _BatchQueue(self._stalls, lane) for lane in _LANES}
        self._callers: dict[_Queued, asyncio.Future[None]] = {}
        self._senders: set[asyncio.Task[None]] = set()
        self._probes: set[asyncio.Task[bool]] = set()
        self._is_dispatch_due = False
        self._linger_timer: asyncio.TimerHandle | None = None
        self._lane_slots = {lane: _LaneSlots() for lane in _LANES}
        self._long_polls = _Slots(_IN_FLIGHT_MAX)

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
        if probes := [probe for probe in self._probes if probe.cancel()]:
            await asyncio.wait(probes)
        session, self._session = self._session, None
        if session:
            await session.close()
        for pool in self._pools:
            pool.close_idle()

    async def __aenter__(self) -> AsyncClient:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    def _own_session(self) -> aiohttp.ClientSession:
        if self._session is None:
            self._loop = asyncio.get_running_loop()
            self._session = aiohttp.ClientSession(
                connector=_Connector(self._tls),
                request_class=_Request,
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
        slots = self._lane_slots[call.lane()]
        if subject := call.subject():
            # A void that waited behind the retries of stalled calls would leave its key unresolved.
            is_stalled = self._stalls.find(subject) is not None and not call.resolves_doubt
            return slots.take_in_share(subject, turn, is_stalled)
        return slots.requests.take(turn)

    async def _sleep(self, seconds: float) -> None:
        await asyncio.sleep(seconds)

    async def _join_batch(self, own: _Queued) -> bool:
        # In the wrong loop, this raises for the caller instead of for a sender.
        self._own_session()
        sent = self._callers[own] = asyncio.get_running_loop().create_future()
        queue = self._queues[own.call.lane()]
        queue.add(own)
        self._dispatch_soon()
        try:
            await asyncio.wait([sent], timeout=own.turn.send_by - time.monotonic())
        finally:
            if not own.taken:
                queue.remove(own)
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
        lingers = [self._start_batches(queue) for queue in self._queues.values()]
        if self._linger_timer:
            self._linger_timer.cancel()
        if seconds := min(filter(None, lingers), default=0):
            self._linger_timer = asyncio.get_running_loop().call_later(seconds, self._dispatch)

    def _start_batches(self, queue: _BatchQueue) -> float:
        """Returns the seconds after which the queue may have room again, or 0 if none lingers."""
        # A linger may end after the last search for a batch, and must still get its timer.
        lingered = queue.seconds_of_linger()
        while first := queue.first_with_room():
            batch = queue.take(first)
            # A batch has a task of its own, which the cancellation of a caller cannot reach.
            sender = asyncio.create_task(self._send_batch(batch))
            self._senders.add(sender)
            sender.add_done_callback(functools.partial(self._finish_batch, queue, batch))
        return queue.seconds_of_linger() or lingered

    def _finish_batch(self, queue: _BatchQueue, batch: _Batch, sender: asyncio.Task[None]) -> None:
        self._senders.discard(sender)
        queue.finish(batch)
        for queued in batch.members:
            self._callers.pop(queued).set_result(None)
        self._dispatch()

    def _pool(self, node: int) -> _LinkPool:
        return self._pools[node]

    def _close_idle(self, node: int, lane: _Lane) -> None:
        self._pools[node].close_idle(lane)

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

    async def _answers_probe(self, node: int, until: float) -> bool:
        """Lets a probe outlive its attempt. A cancellation would close a reserved connection."""
        probe = asyncio.create_task(super()._answers_probe(node, until))
        self._probes.add(probe)
        probe.add_done_callback(self._probes.discard)
        return await asyncio.shield(probe)

    async def _until_vanished(self, watch: _Watch) -> _Attempt:
        while not await self._has_vanished(watch):
            await asyncio.sleep(_WATCH_SECONDS)
        detail = f"{self._nodes[watch.node].netloc}: {_VANISHED}"
        return _Attempt("unanswered", detail, is_silent=True)

    async def _exchange(
        self, node: int, call: _Call, headers: Mapping[str, str], until: float
    ) -> _Attempt:
        url = self._nodes[node]
        link = await self._pools[node].reuse_or_dial(call.lane(), until)
        if link is None:
            return _Attempt("retry", f"{url.netloc}: {_CROWDED}", is_silent=True)
        try:
            return await self._exchange_on(link, url, call, headers, until)
        finally:
            link.end_dial()
            self._pools[node].give_back(link, link.is_open())

    async def _exchange_on(
        self, link: _Link, url: SplitResult, call: _Call, headers: Mapping[str, str], until: float
    ) -> _Attempt:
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
                middlewares=[link.send_once],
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
