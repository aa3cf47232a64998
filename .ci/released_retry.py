"""A pytest plugin for `make released-clients`, whose tests come from git and cannot be mended.

The Python client of 81781017 misses a signal that arrives just before it blocks, so one test hangs
in about 1 % of its runs. Delete this file when `RELEASED` moves on.
"""

import pytest

HANGING = "test_python.py::test_close_ends_a_blocked_reader[signal-stall]"
# The test needs no node, and passes within a second.
SECONDS_MAX = 60


def pytest_itemcollected(item: pytest.Item) -> None:
    if item.nodeid == HANGING:
        # Only with `func_only` does each attempt get a timer.
        item.add_marker(pytest.mark.timeout(SECONDS_MAX, func_only=True))
        item.add_marker(pytest.mark.flaky(reruns=3, only_rerun="from pytest-timeout"))
