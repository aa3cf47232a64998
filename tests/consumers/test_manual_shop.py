"""Runs examples/webshop over random histories with the goods of all guides.

The shop is killed between its steps, its callbacks are lost, and its prices change. The provider
refunds and charges back. The test keeps its own record of shelves, parcels and prices. Each parcel
has had what was on the shelf, and was covered by the provider's amount at that moment. In the end
each buyer has paid for exactly what they keep. `SHOP_SEEDS=200` runs more.
"""

import os
import random
from collections import Counter
from collections.abc import Iterable
from contextlib import closing, suppress
from dataclasses import dataclass, field
from functools import partial
from itertools import count

from holdfast import Client, Done, Held, Refused
from servers import dev_node, wait_until
from shop_rig import Rig, failures_in
from webshop import changes, jobs, packing, prices, purchases, returns, selling

SEEDS, STEPS = int(os.environ.get("SHOP_SEEDS", "20")), 80
WAREHOUSES = ["tea/berlin", "tea/lyon"]
PRICES = {"coat": 9000, "scarf": 700, "mug": 1200, "set": 2000, "teapot": 3100, "lamp": 4500}
PRICES |= {"show": 4300, "opera": 6100, "vip": 8900} | dict.fromkeys(WAREHOUSES, 530)
PARTS = {"set": {"mug": 2, "day": 1}, "vip": {"cap": 1, "day": 1}}
NEVER_SHIP = {"day", "show", "opera", "vip"}
# A bundle follows its parts.
TOTALS = dict.fromkeys(["day", "cap", *PRICES], 200) | {"teapot": 0, "opera": 0, "tea/berlin": 3}
# Every second history spreads some of these.
MAY_SPREAD = ["coat", "scarf", "mug", "cap", "day", "show", "set", "vip"]
PRE_ORDERS = 6
WAITING_LIST = {"waiting": {}, "limit_per_buyer": TOTALS["lamp"], "buyer_required": True}


def contents(item, units):
    """Returns the entries of a parcel with these units."""
    each = {item: 1} | PARTS.get(item, {})
    return +Counter({name: n * units for name, n in each.items() if name not in NEVER_SHIP})


def is_at_rest(client: Client, items: Iterable[str]) -> bool:
    """Returns whether no unit is held, or on its way between buckets."""
    audits = (client.request("GET", f"/v1/items/{it}/audit") for it in client.stock(list(items)))
    return all(it["total"] == it["available"] + it["sold"] for it in audits)


@dataclass
class Line:
    id: str
    item: str
    cents: int
    unsent: int
    sent: int = 0


@dataclass
class Order:
    key: str
    id: str
    # The order whose exchange has made this one, and the price of those units.
    giver: "Order | None" = None
    credit_cents: int = 0
    passed_on_cents: int = 0
    surcharges: list[str] = field(default_factory=list)
    lines: list[Line] = field(default_factory=list)

    def worth_cents(self):
        kept = sum(line.cents * (line.sent + line.unsent) for line in self.lines)
        return kept + self.passed_on_cents


def keeps_its_tickets(order, result):
    """Returns whether a whole return was refused, because the buyer would keep other units."""
    if not isinstance(result, Refused) or result.reason != "choice-required":
        return False
    assert any(it.unsent and it.item in NEVER_SHIP for it in order.lines)
    return True


class History:
    def __init__(self, url, folder, seed, done):
        self.dice, self.done, self.keys = random.Random(seed), done, map("k{}".format, count())
        connect = partial(Client, url, tenant=f"t{seed}")
        self.client, self.rig = connect(), Rig(connect, folder / f"t{seed}", seed, done)
        self.prices, self.last_parcel = {}, 0
        for item, cents in PRICES.items():
            self.set_price(item, cents)
        self.orders, self.shelf, self.deleted = {}, Counter(TOTALS), set()
        # The payments that are taken back now.
        self.disputes = set()
        self.spread = self.dice.sample(MAY_SPREAD, seed % 2 * 4)
        for item, total in TOTALS.items():
            parts = [{"item": it, "quantity": n} for it, n in PARTS.get(item, {}).items()]
            rules = {"total": total, "ships": item not in NEVER_SHIP, "includes": parts}
            rules |= WAITING_LIST if item == "lamp" else {}
            self.client.put_item(item, rules | {"buckets": 3 if item in self.spread else 1})
        self.client.put_section("opera", {"section": "stalls", "rows": [{"numbers": [1, 60]}]})
        self.client.set_allowance(self.stock("teapot"), PRE_ORDERS, key="pre-orders")

    def stock(self, item):
        return self.client.stock([item])[item]

    def set_price(self, item, cents):
        self.prices[item] = cents
        prices.set_price(self.rig.shop, item, cents)

    def change_prices(self):
        for item in self.dice.sample(list(PRICES), 4):
            self.set_price(item, PRICES[item] * self.dice.randint(50, 150) // 100)

    def prices_of(self, lines):
        items = (item for line in lines for item in line.get("from") or [line["item"]])
        return {item: self.prices[item] for item in items}

    def add_lines(self, order, lines, quoted):
        for line in (it for it in lines if not it.included):
            order.lines.append(Line(line.id, line.item, quoted[line.item], line.quantity))

    def surplus_cents(self, order):
        """Returns the money that the provider has for an order now, less the order's worth."""
        cents = self.rig.net_cents(order.key, *order.surcharges) - order.worth_cents()
        if order.giver:
            cents += max(order.credit_cents + min(self.surplus_cents(order.giver), 0), 0)
        return cents

    def maybe_settle(self):
        """The job runs only each minute, so an order can change again before its review."""
        if self.dice.random() < 0.6:
            self.rig.settle()

    def review(self, order):
        """Follows a call that the staff has made without the shop."""
        self.rig.finish(purchases.request_review, order.key)
        self.rig.settle()

    def pick(self, is_wanted):
        """Returns a random order with one of its lines. Raises `StopIteration` if none fits."""
        lines = [(order, it) for order in self.orders.values() for it in order.lines]
        self.dice.shuffle(lines)
        return next((o, it) for o, it in lines if it.item not in self.deleted and is_wanted(it))

    def basket(self, most):
        lines = []
        for item in self.dice.sample(list(PRICES)[:-1], self.dice.randint(1, most)):
            units = self.dice.randint(1, 3)
            choice = {"from": WAREHOUSES} if item in WAREHOUSES else {"item": item}
            lines.append(choice | {"quantity": units})
        return lines

    def some_of(self, line, units):
        """Names units of a line for a return."""
        if line.item == "opera":
            return {"hold": line.id, "units": self.client.get_hold(line.id).units[:units]}
        return {"hold": line.id, "quantity": units}

    def buy(self, basket=None):
        key, lines = next(self.keys), basket or self.basket(3)
        quoted = self.prices_of(lines)
        # An order number is optional, and need not be unique.
        reference = self.dice.choice([key, "same", None])
        self.rig.submit(selling.begin, key, {"buyer": key, "reference": reference, "lines": lines})
        self.pay_for(key, quoted)

    def wait_for_a_lamp(self):
        key, units = next(self.keys), self.dice.randint(1, 2)
        if "lamp" in self.deleted or self.stock("lamp").state != "on-sale":
            raise StopIteration
        rival = self.client.place("lamp", self.stock("lamp").available, key=key, buyer="rival")
        terms = {"buyer": key, "item": "lamp", "quantity": units, "wait_ms": 3_600_000}
        quoted = self.prices_of([terms])
        self.rig.submit(selling.begin, key, terms)
        assert self.rig.payment(key) is None
        self.change_prices()
        self.client.release(rival.hold.id, key="gives-up")
        self.rig.settle()
        self.pay_for(key, quoted)
        assert key in self.orders

    def pay_for(self, key, quoted):
        if self.rig.payment(key) == "open":
            if self.dice.random() < 0.2:
                self.change_prices()
            self.rig.pay(key)
            assert self.rig.state("purchases", key) == "sold"
        if order_id := purchases.load(self.rig.shop, key).order_id:
            order = self.orders[key] = Order(key, order_id)
            self.add_lines(order, self.client.get_hold(order_id).lines, quoted)

    def repeat_callback(self):
        keys = self.rig.provider.db.column("SELECT key FROM payments ORDER BY rowid")
        self.rig.attempt(jobs.on_payment, next(iter(self.dice.sample(keys, len(keys)))))

    def buy_more(self, order=None, lines=None):
        order, key, lines = order or self.pick(bool)[0], next(self.keys), lines or self.basket(1)
        quoted = self.prices_of(lines)
        has_debt = self.surplus_cents(order) < 0
        order.surcharges.append(key)
        self.rig.submit(changes.begin, key, order.key, added=lines)
        if self.dice.random() < 0.2:
            self.change_prices()
        self.rig.pay(key)
        if self.rig.state("changes", key) == "done":
            assert not has_debt
            now = self.client.get_hold(order.id)
            self.add_lines(order, [it for it in now.lines if it.change == now.changes], quoted)
        else:
            # An order with a debt takes no surcharge.
            assert self.rig.payment(key) == (None if has_debt else "cancelled")

    def buy_the_same_again(self):
        order, line = self.pick(lambda it: it.item in ("coat", "scarf", "mug", "set"))
        self.set_price(line.item, line.cents + self.dice.choice([-100, 5000]))
        self.buy_more(order, [{"item": line.item, "quantity": self.dice.randint(1, 3)}])

    def lose_a_payment(self):
        """The provider refunds a payment, or charges a part of it back. No job may have seen it."""
        order, _ = self.pick(bool)
        provider = self.rig.provider
        keys = [it for it in (order.key, *order.surcharges) if provider.received_cents(it)]
        key = next(iter(self.dice.sample(keys, len(keys))))
        if self.dice.random() < 0.5:
            provider.refund(key)
        else:
            provider.set_chargeback(key, self.dice.choice([1, 700, 10**6]))
        self.disputes.add(key)
        if self.dice.random() < 0.5:
            self.rig.attempt(jobs.on_payment, key)

    def regain_a_payment(self):
        key = next(iter(sorted(self.disputes)))
        self.disputes.remove(key)
        self.rig.provider.set_chargeback(key, 0)
        self.rig.provider.pay(key)

    def take_back(self, order, returned):
        key = next(self.keys)
        self.rig.submit(changes.begin, key, order.key, returns=[returned])
        assert self.rig.state("changes", key) == "done"
        self.maybe_settle()

    def cancel_units(self):
        order, line = self.pick(lambda it: it.unsent)
        units = self.dice.randint(1, line.unsent)
        self.take_back(order, self.some_of(line, units))
        line.unsent -= units

    def cancel_the_rest(self):
        order, _ = self.pick(lambda it: it.unsent and it.item not in NEVER_SHIP)
        key = next(self.keys)
        self.rig.submit(returns.cancel, key, order.key)
        assert self.rig.state("changes", key) == "done"
        self.maybe_settle()
        for line in order.lines:
            line.unsent *= line.item in NEVER_SHIP

    def return_order(self, order, after_shipment):
        key = next(self.keys)
        self.rig.submit(returns.take_back, key, order.key, after_shipment)
        repeat = self.client.return_units(order.id, key=key, after_shipment=after_shipment)
        if keeps_its_tickets(order, repeat):
            assert key not in returns.open_keys(self.rig.shop)
            return False
        assert isinstance(repeat, Done) and repeat.replayed, repeat
        self.maybe_settle()
        return True

    def return_the_rest(self):
        order, _ = self.pick(lambda it: it.unsent and it.item not in NEVER_SHIP)
        # The buyer would keep the cap of a ticket.
        if any(it.item == "vip" for it in order.lines):
            return
        if self.dice.random() < 0.5:
            result = self.client.return_units(order.id, key=next(self.keys))
            if keeps_its_tickets(order, result):
                return
            assert isinstance(result, Done)
            self.review(order)
        elif not self.return_order(order, after_shipment=False):
            return
        for line in order.lines:
            line.unsent = 0

    def send_units_back(self):
        order, line = self.pick(lambda it: it.sent)
        units, restock = self.dice.randint(1, line.sent), self.dice.random() < 0.7
        options = {"after_shipment": True, "restock": restock}
        self.take_back(order, self.some_of(line, units) | options)
        line.sent -= units
        self.shelf.update(contents(line.item, units * restock))

    def send_all_back(self):
        order, _ = self.pick(lambda it: it.sent)
        if not self.return_order(order, after_shipment=True):
            return
        for line in order.lines:
            self.shelf.update(contents(line.item, line.sent))
        order.lines.clear()

    def pass_on(self):
        order, line = self.pick(lambda it: it.unsent and it.item in NEVER_SHIP)
        key, units = next(self.keys), self.dice.randint(1, line.unsent)
        given = self.some_of(line, units)
        wish = {"item": line.item} | {name: it for name, it in given.items() if name != "hold"}
        terms = {"key": key, "buyer": key, "reference": key, "returns": given, "confirm": True}
        if isinstance(new := self.client.place_order([wish], **terms), Held):
            self.rig.finish(selling.book_exchange, key, new.hold, order.key)
            gift = Order(key, new.hold.id, giver=order, credit_cents=line.cents * units)
            self.orders[key] = gift
            self.add_lines(gift, new.hold.lines, {line.item: line.cents})
            order.passed_on_cents += gift.credit_cents
            line.unsent -= units
        self.maybe_settle()

    def is_stranded(self, line):
        """Only the staff can settle the deleted cap of a deleted ticket."""
        return line.item == "vip" and {"vip", "cap"} <= self.deleted

    def send(self, line):
        parcel = contents(line.item, 0 if self.is_stranded(line) else line.unsent)
        self.shelf.subtract(parcel)
        assert not -self.shelf, "a parcel has units that were not on the shelf"
        if parcel:
            line.sent, line.unsent = line.sent + line.unsent, 0
        return parcel

    def ship_a_line_by_hand(self):
        order, some = self.pick(lambda it: it.unsent and it.item in ("coat", "scarf"))
        # The refund of a deleted item assumes that its older lines have shipped first.
        line = next(it for it in order.lines if it.unsent and it.item == some.item)
        now = self.client.get_hold(line.id)
        assert isinstance(self.client.ship(line.id, shipped=now.sold + now.came_back), Done)
        self.send(line)

    def order_with(self, order_id):
        [order] = (it for it in self.orders.values() if it.id == order_id)
        return order

    def pack(self):
        self.rig.finish(jobs.pack)
        waiting = (self.order_with(it.id) for it in self.client.orders_to_ship())
        self.done["withheld"] += sum(self.surplus_cents(it) < 0 for it in waiting)
        for parcel in packing.parcels(self.rig.shop, after=self.last_parcel):
            order, self.last_parcel = self.order_with(parcel.order_id), parcel.number
            assert self.surplus_cents(order) >= 0, f"the parcel of {order.key} is not paid for"
            packed = sum((Counter({it.item: it.units}) for it in parcel.contents), Counter())
            assert packed == sum(map(self.send, order.lines), Counter()), order.key

    def pack_after_a_crash(self):
        self.rig.kill_at(self.dice.randint(1, 6), jobs.pack)
        self.pack()

    def count_teapots(self, delivered=None):
        if "teapot" not in self.deleted:
            self.shelf["teapot"] += self.dice.randint(0, 2) if delivered is None else delivered
            self.client.count(self.stock("teapot"), self.shelf["teapot"], key=next(self.keys))

    def close(self):
        self.client.close_item(self.pick(bool)[1].item)

    def collapse(self) -> None:
        item = next(it for it in self.spread if it not in self.deleted)
        assert self.client.request("POST", f"/v1/items/{item}/collapse")["collapsed"]
        self.spread.remove(item)

    def delete(self, among=PRICES):
        waits = self.dice.random() < 0.7
        sold = self.pick(lambda it: it.item in among and (it.unsent or not waits))[1].item
        item = self.dice.choice(
            [it for it in (sold, *PARTS.get(sold, ())) if it not in self.deleted]
        )
        self.rig.settle()
        path = f"/v1/items/{item.replace('/', '%2F')}?erase_sales=true"
        named = self.client.request("DELETE", path)
        self.deleted.add(item)
        for line in (it for order in self.orders.values() for it in order.lines if it.item == item):
            assert not line.sent + line.unsent or line.id in [it["id"] for it in named["sales"]]
            self.done["undeliverable"] += bool(line.unsent and item not in NEVER_SHIP)
            line.unsent *= item in NEVER_SHIP

    def break_a_bundle(self):
        bundle = self.dice.choice(list(PARTS))
        self.buy([{"item": bundle}])
        self.delete(among=[bundle])

    def cancel_broken_bundles(self):
        """Does as the staff do with the orders that still wait when every shelf is full."""
        for waiting in self.client.orders_to_ship():
            order = self.order_with(waiting.id)
            for short in (it for it in waiting.lines if it.short):
                self.done["broken"] += 1
                assert isinstance(self.client.return_units(short.id, key="broken"), Done)
                for line in (it for it in order.lines if it.id == short.id):
                    assert self.deleted & set(PARTS[line.item])
                    line.unsent = 0
            self.review(order)

    def take(self, step):
        """Takes a step, in which no payout may exceed the money that the provider has left."""
        paid_out = {key: self.rig.provider.paid_out_cents(key) for key in self.orders}
        step()
        self.done[step.__name__] += 1
        for key, before in paid_out.items():
            if self.rig.provider.paid_out_cents(key) > before:
                assert self.surplus_cents(self.orders[key]) >= 0, f"{key} is refunded too much"

    def run(self):
        rare = [self.close, self.delete, self.delete, self.pack_after_a_crash, self.send_all_back]
        rare += [self.collapse, self.collapse]
        rare += [self.wait_for_a_lamp, self.change_prices] * 2
        rare += [self.buy_the_same_again, self.regain_a_payment] * 2
        usual = [self.buy] * 3 + [self.buy_more, self.cancel_units, self.cancel_the_rest]
        usual += [self.send_units_back, self.pass_on, self.ship_a_line_by_hand, self.pack]
        usual += [self.lose_a_payment]
        usual += [self.count_teapots, self.repeat_callback, self.return_the_rest]
        for step in [*self.dice.choices(rare + 4 * usual, k=STEPS), self.break_a_bundle]:
            with suppress(StopIteration):
                self.take(step)
        self.take(self.pack)
        while self.disputes:
            self.regain_a_payment()
        self.count_teapots(delivered=2 * PRE_ORDERS)
        self.cancel_broken_bundles()
        # An order is short while the lines of a deleted item are being erased.
        wait_until("none waits", lambda: not any(it.short for it in self.client.orders_to_ship()))
        self.pack()
        self.rig.settle()

    def check(self):
        wait_until("write-offs are at home", lambda: is_at_rest(self.client, MAY_SPREAD))
        assert list(self.client.orders_to_ship()) == []
        assert not self.rig.has_work()
        reported = set()
        for kind, subject in self.rig.notes():
            assert kind == "check" and self.deleted and subject in self.orders, subject
            reported.add(subject)
        sold = Counter()
        for number, order in self.orders.items():
            assert self.surplus_cents(order) == 0, (number, order)
            for line in order.lines:
                is_reported = number in reported and self.is_stranded(line)
                assert is_reported or not contents(line.item, line.unsent), (number, line)
                each = {line.item: 1} | PARTS.get(line.item, {})
                sold.update({it: n * (line.sent + line.unsent) for it, n in each.items()})
        # The parts of a deleted bundle stay sold.
        unknown = self.deleted | ({"day"} if "set" in self.deleted else set())
        for item, stock in self.client.stock(TOTALS.keys() - unknown).items():
            assert stock.sold == sold[item], item
            if item in NEVER_SHIP:
                assert stock.shipped == 0, item
            else:
                assert stock.total - stock.shipped - (stock.allowance or 0) == self.shelf[item], (
                    item
                )


def test_buyers_pay_for_what_they_keep_and_parcels_come_from_the_shelf(binary, tmp_path, caplog):
    done = Counter()
    with dev_node(binary) as url:
        for seed in range(SEEDS):
            print("seed", seed)
            history = History(url, tmp_path, seed, done)
            with history.client, closing(history.rig):
                history.run()
                history.check()
            assert not failures_in(caplog)
    assert len(+done) == 27, done


def test_refunds_survive_discounts_and_lost_prices(binary, tmp_path):
    with dev_node(binary) as url:
        history = History(url, tmp_path, 0, Counter())
        rig, client = history.rig, history.client
        client.put_item("promo", {"total": 5000, "ships": False})
        history.set_price("promo", -500)

        def buy(key, **units):
            lines = [{"item": item, "quantity": count} for item, count in units.items()]
            rig.submit(selling.begin, key, {"buyer": key, "reference": key, "lines": lines})
            rig.pay(key)
            return purchases.read_order(rig.shop, key)

        def balance(order):
            rig.finish(purchases.request_review, order.reference)
            rig.settle()
            return rig.net_cents(order.reference)

        order = buy("discount", coat=1, promo=1)
        rig.submit(returns.cancel, "cancel", "discount")
        assert balance(order) == 0

        order = buy("price", coat=1, scarf=1)
        client.delete_item("coat", erase_sales=True)
        rig.shop.db.run("DELETE FROM prices WHERE item = 'coat'")
        wait_until("the coat is refunded", lambda: balance(order) == 700)
