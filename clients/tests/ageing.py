"""A real node that restarts under a later clock, by libfaketime."""

import os
import socket
import subprocess
import time
from contextlib import ExitStack
from datetime import datetime
from pathlib import Path

import pytest
from clusters import SLOW_DISK
from servers import free_addresses, serve
from test_clients import Shop
from test_stock import eventually

MINUTE, HOUR, DAY = 60_000, 3_600_000, 86_400_000


def ms_of(text):
    return round(datetime.fromisoformat(text.replace("Z", "+00:00")).timestamp() * 1000)


class AgeingNode(ExitStack):
    """A cluster of one node. Ledger time jumps only at a restart."""

    def __init__(self, binary, folder):
        super().__init__()
        found = [*Path("/usr").glob("*/*/faketime/libfaketimeMT.so.1")]
        found += Path("/usr/lib/faketime").glob("libfaketimeMT.so.1")
        if not found:
            pytest.skip("libfaketime is missing")
        self.binary, self.folder, self.library = binary, folder, str(found[0])
        self.http, self.peer = free_addresses(2)
        self.urls, self.age_ms = [f"http://{self.http}"], 0

    def found(self, founding):
        self.serve("data")
        init = ["cluster", "init", "--nodes", self.urls[0], founding]
        eventually(lambda: self.run(*init), lambda code: code == 0)

    def environment(self):
        clock = {"LD_PRELOAD": self.library, "FAKETIME": f"+{self.age_ms // 1000}"}
        clock |= {"FAKETIME_DONT_FAKE_MONOTONIC": "1", "DONT_FAKE_MONOTONIC": "1"}
        return os.environ | clock | {"HOLDFAST_URL": self.urls[0]}

    def run(self, *words):
        """Runs the command line under the node's clock. Returns its exit code."""
        return subprocess.call([self.binary, *words], cwd=self.folder, env=self.environment())

    def serve(self, data):
        keys, env = [f"node.data_dir={data}", *SLOW_DISK], self.environment()
        node = serve(self.binary, self.http, self.peer, *keys, cwd=self.folder, env=env)
        self.enter_context(node)
        # A proxy would turn a refused connection into an unknown outcome.
        eventually(self.is_listening, bool)

    def is_listening(self):
        host, port = self.http.split(":")
        with socket.socket() as probe:
            return probe.connect_ex((host, int(port))) == 0

    def restart_at(self, age_ms):
        self.close()
        self.age_ms, wanted = age_ms, time.time() * 1000 + age_ms
        self.serve("data")
        probe = Shop(self.urls, 1).client.place("x", key="probe")
        assert ms_of(probe.hold.placed_at) >= wanted
