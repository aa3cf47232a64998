"""Runs a sale while the shop and the nodes are killed, then compares the three books."""

import argparse
import random
import time
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory
from threading import Thread

from holdfast import Client, Json
from json_http import post_until_answered, serve
from payments import Payment, PaymentService
from saga import ITEM, PRICE_CENTS, Order, OrderStore
from servers import Cluster, Failure, Process, cluster, free_ports, python, run_main, wait_until

CUSTOMERS_PER_SECOND = 25
CLICKS_AT_ONCE = 20


@dataclass(frozen=True)
class Books:
    orders: list[Order]
    payments: dict[str, Payment]
    holds: list[Json]
    audit: Json

    def differences(self) -> Iterator[str]:
        """Compares order by order, because two opposite mistakes cancel out in a sum."""
        paid = Counter({o.id: o.quantity for o in self.orders if o.state == "paid"})
        cents = Counter({o: p.cents for o, p in self.payments.items() if p.status == "captured"})
        sold: Counter[str] = Counter()
        for hold in self.holds:
            sold[hold["reference"]] += hold["sold"]
        for order in paid | cents | sold:
            if sold[order] != paid[order] or cents[order] != paid[order] * PRICE_CENTS:
                yield f"{order}: {paid[order]} ordered, {sold[order]} sold, {cents[order]} cents"
        for order, payment in self.payments.items():
            if payment.status == "authorised":
                yield f"{order}: the money is still blocked"
        if self.audit["available"] + paid.total() != self.audit["total"]:
            yield "the paid and the available units do not add up to the total"

    def show(self) -> None:
        outcomes: Counter[tuple[str, str]] = Counter()
        for order in self.orders:
            payment = self.payments.get(order.id)
            behaviour = payment.behaviour.value if payment else "was not asked"
            outcomes[behaviour, f"{order.state} {order.reason}"] += 1
        print(f"\n{'the payment service':32}{'order':30}count")
        for (behaviour, outcome), count in sorted(outcomes.items()):
            print(f"{behaviour:32}{outcome:30}{count:5}")
        paid = [order.quantity for order in self.orders if order.state == "paid"]
        cents = [each.cents for each in self.payments.values() if each.status == "captured"]
        print(f"\nshop      {len(paid)} paid orders for {sum(paid)} units at {PRICE_CENTS} cents")
        print(f"payments  {len(cents)} captures for {sum(cents)} cents")
        print(
            "Holdfast  {sold} units sold, {held} held, {available} available".format(**self.audit)
        )


def crowd(customers: int, shop_url: str, shop: Process, nodes: Cluster) -> None:
    """Sends the customers, of whom every tenth clicks twice, and kills processes meanwhile."""
    clicks: list[Thread] = []
    for n in range(1, customers + 1):
        request = f"{shop_url}/orders", {"order_id": f"order-{n}", "quantity": random.randint(1, 3)}
        for _ in range(2 if n % 10 == 0 else 1):
            clicks.append(Thread(target=post_until_answered, args=request, daemon=True))
            clicks[-1].start()
        time.sleep(random.expovariate(CUSTOMERS_PER_SECOND))
        while len(clicks) > CLICKS_AT_ONCE:
            clicks.pop(0).join()
        if n % 30 == 0:
            shop.restart()
        if n % 100 == 50:
            nodes.restart_next()
    print(f"kill -9: {shop.kills} of the shop, {nodes.kills} of a node")


def run_sale(folder: Path, nodes: Cluster, customers: int) -> Books:
    stock, database = Client(nodes.urls, timeout=60), folder / "shop.db"
    stock.request("PUT", f"/v1/items/{ITEM}", {"total": customers}, key="create")
    ports = free_ports(2)
    shop_url, payments_url = (f"http://127.0.0.1:{port}" for port in ports)
    orders, bank = OrderStore(database), PaymentService(f"{shop_url}/payments")
    serve(ports[1], {"/authorise": bank.authorise, "/capture": bank.capture, "/void": bank.void})
    program = Path(__file__).with_name("shop.py")
    with python(program, ports[0], database, nodes.urls, payments_url) as shop:
        crowd(customers, shop_url, shop, nodes)
        wait_until("every customer has an order", lambda: len(orders.all()) == customers)
        wait_until("every order has ended", lambda: bank.is_idle() and not orders.unfinished())
    holds = list(stock.walk("holds", item=ITEM, consistency="linearizable"))
    return Books(
        orders.all(), bank.payments, holds, stock.request("GET", f"/v1/items/{ITEM}/audit")
    )


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--holdfast", default="holdfast", help="the binary (from PATH)")
    parser.add_argument("--customers", type=int, default=300, help="1 to 100000 (300)")
    options = parser.parse_args()
    if not 1 <= options.customers <= 100_000:
        parser.error("--customers must be from 1 to 100000")
    print(f"{options.customers} customers want 1 to 3 of {options.customers} tickets", flush=True)
    with TemporaryDirectory() as folder, cluster(Path(folder), options.holdfast) as nodes:
        books = run_sale(Path(folder), nodes, options.customers)
    books.show()
    if differences := list(books.differences()):
        raise Failure("\n".join(["THE BOOKS DIFFER", *differences]))
    print("The books agree.")


if __name__ == "__main__":
    run_main(main)
