"""The shop's process. Usage: shop.py PORT DATABASE HOLDFAST_URLS PAYMENTS_URL"""

import sys
import time
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path

from holdfast import Client
from json_http import Unanswered, serve
from saga import OrderStore, Saga

WORKERS = 32
POLL_SECONDS = 0.1


def main(port: str, database: str, holdfast_urls: str, payments_url: str) -> None:
    orders = OrderStore(Path(database))
    saga = Saga(orders, Client(holdfast_urls), payments_url)
    serve(int(port), {"/orders": saga.begin, "/payments": saga.on_payment})
    # New orders, retries and the recovery after a crash all take this one path.
    pool = ThreadPoolExecutor(WORKERS)
    running: dict[str, Future[None]] = {}
    while True:
        for order_id in [each for each, work in running.items() if work.done()]:
            with suppress(Unanswered):
                running.pop(order_id).result()
        for order in orders.unfinished():
            if order.id not in running:
                running[order.id] = pool.submit(saga.advance, order.id)
        time.sleep(POLL_SECONDS)


if __name__ == "__main__":
    main(*sys.argv[1:])
