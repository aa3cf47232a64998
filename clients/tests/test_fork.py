"""The Python client in workers that are forked after its first use, as by gunicorn or Celery."""

import ctypes
import os
import signal
import traceback
from concurrent.futures import ThreadPoolExecutor

import pytest
from holdfast import Client, Held
from proxy import Proxy
from test_clients import Shop

# A server written in C, such as uWSGI, forks without running Python's handlers.
FORKS = {"python": os.fork, "c": ctypes.PyDLL(None).fork}
pytestmark = pytest.mark.filterwarnings("ignore:.*fork.*:DeprecationWarning")


def start_worker(fork, client, buyers):
    """Returns the id of a child that exits with 0 if each buyer gets a hold of their own."""
    if pid := fork():
        return pid
    try:
        signal.alarm(60)
        assert [client.place("x", key=it, buyer=it).hold.buyer for it in buyers] == buyers
        client.close()
        os._exit(0)
    except BaseException:
        traceback.print_exc()
    finally:
        os._exit(1)


@pytest.mark.parametrize("fork", FORKS)
def test_workers_get_their_own_holds_and_leave_the_parents_connection_open(nodes, fork):
    shop = Shop(nodes, 100)
    client = Client(nodes[0], tenant=shop.tenant, timeout=60, attempt_timeout=30)
    client.availability("x", linearizable=True)
    [(_, connection)] = client._sockets._state.pools[0].idle
    buyers = [[f"{worker}-{n}" for n in range(20)] for worker in "ab"]
    workers = [start_worker(FORKS[fork], client, each) for each in buyers]
    assert [os.waitpid(pid, 0)[1] for pid in workers] == [0, 0]
    assert client.availability("x", linearizable=True)["held"] == 40
    assert client._sockets._state.pools[0].idle[0][1] is connection


def test_worker_does_not_wait_for_the_requests_of_its_parents_threads(nodes):
    shop = Shop(nodes, 3)
    with Proxy(shop.node, ["stall", "stall", "pass"]) as proxy, ThreadPoolExecutor(2) as pool:
        client = Client(proxy.url, tenant=shop.tenant, timeout=30, attempt_timeout=30)
        stalled = [pool.submit(client.place, "x", key=key) for key in "ab"]
        assert all(proxy.stalled.acquire(timeout=30) for _ in stalled)
        _, status = os.waitpid(start_worker(os.fork, client, ["child"]), 0)
        proxy.resume.set()
        assert status == 0
        assert all(isinstance(each.result(), Held) for each in stalled)
    assert shop.figures()["held"] == 3
