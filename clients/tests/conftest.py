"""Lets one blocking test drive either Python client."""

import asyncio
import inspect
from collections.abc import AsyncIterator
from contextlib import ExitStack, closing, suppress

import pytest
from holdfast import Client


class Waited:
    """Waits for every result of an `AsyncClient`, or of one of its iterators."""

    def __init__(self, inner, loop):
        self.inner, self.loop = inner, loop

    def __getattr__(self, name):
        member = getattr(self.inner, name)
        return (lambda *a, **k: self.wait(member(*a, **k))) if callable(member) else member

    def __iter__(self):
        with suppress(StopAsyncIteration):
            while True:
                yield self.wait(anext(self.inner))

    def wait(self, result):
        if isinstance(result, AsyncIterator):
            return Waited(result, self.loop)
        return self.loop.run_until_complete(result) if inspect.isawaitable(result) else result


@pytest.fixture(params=["python", "asyncio"])
def connect(request):
    """A function like `Client`, for each of the two clients."""
    from holdfast.aio import AsyncClient

    def connect(*arguments, **options):
        if request.param == "python":
            return stack.enter_context(Client(*arguments, **options))
        return stack.enter_context(closing(Waited(AsyncClient(*arguments, **options), loop)))

    with closing(asyncio.new_event_loop()) as loop, ExitStack() as stack:
        yield connect
        loop.run_until_complete(loop.shutdown_asyncgens())
