"""Burns the cluster of examples/webshop, and restores it by the steps of the manual.

Each seed is a tenant, whose random history is backed up at a random point. The shop is killed
between its steps, and loses callbacks. The restored twin gets every callback again and runs its
job, also between the steps. It must end with the stock, the verdicts and the money of the twin that
never burned. `TWIN_SEEDS=200` runs more.
"""

import csv
import os
import random
import re
import shutil
import subprocess
import time
from collections import Counter
from contextlib import contextmanager, suppress
from dataclasses import replace
from functools import partial
from itertools import count

import pytest
from holdfast import Client, Done, Held, Pending
from servers import Failure, free_addresses, retry, run, serve, wait_until
from shop_rig import Rig, failures_in
from test_manual_shop import is_at_rest
from webshop import changes, jobs, prices, purchases, selling, waiting

SEEDS, TENANTS, STEPS = int(os.environ.get("TWIN_SEEDS", "10")), 10, 50
WAREHOUSES = ["tea/berlin", "tea/lyon"]
TOTALS = {"mug": 14, "cap": 8, "kit": 9, "tea/berlin": 2, "tea/lyon": 9}
SPREAD = {"shoe": {}, "boot": {"limit_per_buyer": 6}}
LAMP = {"total": 40, "waiting": {}, "limit_per_buyer": 40, "buyer_required": True}
REGIONS = {"eu": {"quota": 2, "floor": 1}, "uk": {"quota": 1}, "us": {"quota": 11, "floor": 3}}
VASE = {"total": 14, "regions": REGIONS, "local_regions": True}
ITEMS = [*TOTALS, *SPREAD, "hall", "print", "lamp", "vase"]
COLUMNS = "tenant item buyer key quantity seats as_order order_reference checkout_paid_at"
COLUMNS += " checkout_refunded line_included line_change region"
COLUMNS += " replaces returns returns_item returns_restock"
RESTORE_FLAGS = "--sales=paid.csv", "--to=new", "--accept-loss", "--yes"


class Site:
    """One node with tokens, and its operator's command line."""

    def __init__(self, binary, folder):
        self.binary, self.folder, self.addresses = binary, folder, free_addresses(2)
        self.url = f"http://{self.addresses[0]}"
        self.env = {"HOLDFAST_URL": self.url, "HOLDFAST_TOKEN_FILE": "operator-token"}
        self.call = partial(run, binary, cwd=folder, env=self.env)

    @contextmanager
    def node(self, data):
        keys = f"node.data_dir={data}", "access.operator_token_file=operator-token"
        with serve(self.binary, *self.addresses, *keys, cwd=self.folder, stderr=subprocess.DEVNULL):
            retry(lambda: self.call("ready", "--live"))
            yield

    def exit_code(self, *verb):
        return subprocess.call([self.binary, *verb], cwd=self.folder, env=self.env)

    def export(self, name, rows):
        with (self.folder / name).open("w", newline="") as file:
            writer = csv.DictWriter(file, COLUMNS.split())
            writer.writeheader()
            writer.writerows(rows)


def names_of(order):
    """Names each line in a way that outlasts a restore."""
    seen, names = Counter(), {}
    for line in order.lines:
        kind = line.item, line.region, line.change, line.included
        seen[kind] += 1
        names[line.id] = *kind, seen[kind]
    return names


def region_of(line):
    """Returns the member that a request or a row needs for this line's region."""
    return {"region": line.region} if line.item == "vase" else {}


class Twin:
    def __init__(self, site, token, seed, done):
        self.site, self.tenant, self.done = site, f"t{seed}", done
        self.dice, self.keys = random.Random(seed), count()
        operator = (site.folder / "operator-token").read_text().strip()
        self.staff = Client(site.url, tenant=self.tenant, token=operator)
        connect = partial(Client, site.url, tenant=self.tenant, token=token)
        self.rig = Rig(connect, site.folder / self.tenant, seed, done)
        self.goods = ["mug", "mug", "cap", "kit", "hall", "hall", "from", "vase", "vase"]
        self.change_prices()
        # The rows of the export, and the calls that an operator would repeat.
        self.rows, self.journal, self.numbers = [], [], []
        # The hold that keeps every lamp from the waiting list.
        self.rival = None
        self.staff.put_item("lamp", LAMP)
        self.staff.put_item("vase", VASE)
        for item, total in (TOTALS | {"hall": 0}).items():
            self.staff.put_item(item, {"total": total})
        self.staff.put_section("hall", {"section": "s", "rows": [{"numbers": [1, 4]}]})
        self.spread = list(SPREAD) if seed % 2 else []
        self.goods += 2 * self.spread
        for item in self.spread:
            self.staff.put_item(item, {"total": 30, "buckets": 3} | SPREAD[item])
        self.change_kit()

    def lines(self, most):
        def line(item):
            choice = {"from": WAREHOUSES} if item == "from" else {"item": item}
            if item == "vase":
                choice["region"] = self.dice.choice(list(REGIONS))
            return choice | {"quantity": self.dice.randint(1, 2)}

        return [line(it) for it in self.dice.choices(self.goods, k=self.dice.randint(1, most))]

    def find(self, number):
        paid = (it for it in self.staff.find_orders(number) if it.state in ("sold", "returned"))
        return next(paid, None)

    def pick(self):
        return self.find(next(iter(self.dice.sample(self.numbers, len(self.numbers)))))

    def open_keys(self):
        return [key for key, state in self.rig.payments().items() if state == "open"]

    def row(self, key, item, buyer, quantity, **more):
        sale = {"tenant": self.tenant, "key": key, "item": item, "buyer": buyer}
        now = time.time_ns() // 1_000_000
        self.rows.append(sale | {"quantity": quantity, "checkout_paid_at": now} | more)

    def note(self, order, lines, refunded="no", **more):
        purchase = purchases.load(self.rig.shop, order.reference)
        key = waiting.exchange_key(purchase) if "wait_ms" in purchase.terms else purchase.key
        more |= {"as_order": "yes", "order_reference": order.reference}
        for it in lines:
            facts = {"seats": " ".join(it.units or []), "checkout_refunded": refunded}
            facts |= {"line_included": "yes" if it.included else "no", "line_change": it.change}
            self.row(key, it.item, order.buyer, it.quantity, **facts, **region_of(it), **more)

    def note_purchase(self, key, refunded):
        terms = purchases.load(self.rig.shop, key).terms
        order = next(self.staff.find_orders(key), None)
        if "lines" in terms:
            self.note(order, order.lines, refunded)
            return
        # A sale from the waiting list has two rows: the single hold and its exchange.
        self.row(key, "lamp", terms["buyer"], terms["quantity"], checkout_refunded=refunded)
        if refunded == "no":
            back = {"replaces": f"key:{key}", "returns": terms["quantity"], "returns_item": "lamp"}
            self.note(order, order.lines, returns_restock="yes", **back)

    def change_prices(self):
        for item in ITEMS:
            prices.set_price(self.rig.shop, item, self.dice.randint(50, 150))

    def begin(self, **terms):
        key, buyer = f"k{next(self.keys)}", self.dice.choice(["ann", "max", "zed"])
        terms = terms or {"lines": self.lines(3)}
        self.rig.submit(selling.begin, key, {"buyer": buyer, "reference": key} | terms)
        return key

    def wait(self):
        if self.rival is None:
            free = self.staff.availability("lamp", linearizable=True)["available"]
            placed = self.staff.place("lamp", free, key=f"r{next(self.keys)}", buyer="rival")
            assert isinstance(placed, Held), placed
            self.rival = placed.hold.id
        return self.begin(item="lamp", quantity=self.dice.randint(1, 2), wait_ms=3_600_000)

    def release_rival(self):
        """Lets the waiting list have the lamps. The job then begins the payments."""
        if self.rival:
            release = partial(self.staff.release, self.rival, key="gives-up")
            release()
            self.journal.append(release)
            self.rig.settle()

    def buy_a_lamp(self):
        """Serves the buyer who has waited longest."""
        self.wait()
        self.release_rival()
        self.rival = None
        terms = {key: purchases.load(self.rig.shop, key).terms for key in self.open_keys()}
        self.pay(next(key for key in terms if "wait_ms" in terms[key]))

    def pay(self, key=None):
        key = key or next(reversed(self.open_keys()))
        self.rig.pay(key)
        assert self.rig.state("purchases", key) == "sold"
        self.note_purchase(key, refunded="no")
        self.numbers.append(key)

    def buy(self):
        self.begin()
        self.pay()

    def decline(self):
        key = next(iter(self.open_keys()))
        self.note_purchase(key, refunded="yes")
        self.rig.provider.decline(key)
        self.rig.finish(jobs.on_payment, key)

    def some_of(self, line):
        units = {"units": line.units[:1]} if line.units else {"quantity": 1}
        return units | {"hold": line.id, "after_shipment": not line.to_ship}

    def change(self):
        order, key = self.pick(), f"c{next(self.keys)}"
        sold = [it for it in order.lines if it.sold and not it.included]
        returns = [self.some_of(it) for it in sold if self.dice.random() < 0.5]
        lines = self.lines(2) if self.dice.random() < 0.6 or not returns else []
        self.rig.submit(changes.begin, key, order.reference, returns, lines)
        if self.rig.payment(key) == "open":
            self.rig.pay(key)
        if self.rig.state("changes", key) == "ended":
            return
        assert self.rig.state("changes", key) == "done"
        added = self.staff.get_hold(order.id).lines[order.line_count :]
        self.note(order, added)
        got = [
            {"item": it.item}
            | ({"units": it.units} if it.units else {"quantity": it.quantity})
            | region_of(it)
            for it in added
            if not it.included
        ]

        def repeat(new):
            ids = {name: line for line, name in names_of(new).items()}
            back = [it | {"hold": ids[names_of(order)[it["hold"]]]} for it in returns]
            return self.staff.change(new.id, key=key, returns=back, lines=got)

        self.journal.append(partial(self.repeat, order.reference, repeat))

    def act(self, call):
        order = self.pick()
        if isinstance(call(order, order), Done):
            self.journal.append(partial(self.repeat, order.reference, partial(call, order)))
            self.rig.finish(purchases.request_review, order.reference)

    def ship(self):
        self.act(lambda packed, new: self.staff.ship(replace(packed, id=new.id)))

    def take_back(self):
        terms = {"key": f"r{next(self.keys)}", "after_shipment": self.dice.random() < 0.5}
        self.act(lambda _, new: self.staff.return_units(new.id, **terms))

    def change_kit(self):
        parts = [{"item": self.dice.choice(["mug", "cap"]), "quantity": self.dice.randint(1, 2)}]
        define = partial(self.staff.put_item, "kit", {"includes": parts, "sold_keep_parts": True})
        define()
        self.journal += [self.record, define]

    def create_print(self):
        if "print" not in self.goods:
            self.goods.append("print")
            self.staff.put_item("print", {"total": 5})
            self.journal += [
                partial(self.staff.put_item, "print", {"total": 0}),
                partial(self.staff.pause_item, "print"),
                partial(self.staff.adjust, "print", 5, key="stock", reason="lost"),
            ]

    def collapse(self) -> None:
        item = next(iter(self.dice.sample(self.spread, len(self.spread))))
        self.spread.remove(item)
        collapse = partial(self.staff.request, "POST", f"/v1/items/{item}/collapse")
        collapse()
        # The operator repeats a lost collapse before any lost change.
        self.journal.insert(0, collapse)

    def live(self, steps):
        rare = [self.change_kit, self.create_print, self.decline, self.pay, self.collapse]
        rare += [self.change_prices, self.wait, self.wait, self.buy_a_lamp, self.buy_a_lamp]
        usual = [self.begin, self.ship, self.take_back, *[self.buy, self.change] * 2]
        for step in self.dice.choices(rare + 2 * usual, k=steps):
            with suppress(StopIteration):
                step()
                self.done[step.__name__] += 1

    def record(self):
        return self.site.exit_code("sales", "record", "--from", f"{self.tenant}.csv")

    def repeat(self, number, call):
        if not self.find(number):
            self.done["waited"] += 1
            self.record()
        assert isinstance(result := call(self.find(number)), Done), (self.tenant, number, result)

    def call_back(self):
        """Repeats every callback, and returns the results. No payment may be refunded."""
        keys = self.rig.shop.db.column("SELECT key FROM changes") + list(self.rig.payments())
        keys, results = sorted(set(keys)), {}
        for key in self.dice.sample(keys, len(keys)):
            received = self.rig.provider.received_cents(key)
            result = self.rig.finish(jobs.on_payment, key)
            assert self.rig.provider.received_cents(key) == received, (self.tenant, key, result)
            results[key] = type(result)
        self.rig.settle()
        # The shop tells its staff instead of refunding a sale that it has booked.
        assert "check" not in dict(self.rig.notes()), self.tenant
        return results

    @contextmanager
    def databases_put_back(self):
        """Lets the shop and its provider forget the block."""
        folder, copy = self.rig.folder, self.rig.folder.with_suffix(".copy")
        self.rig.close()
        shutil.copytree(folder, copy)
        self.rig.start()
        yield
        self.rig.close()
        shutil.rmtree(folder)
        copy.rename(folder)
        self.rig.start()

    def stock_at_rest(self):
        """Reads the stock. A transfer can begin after the audit, so the rows must add up too."""
        wait_until("the stock has arrived", lambda: is_at_rest(self.staff, SPREAD))
        stock = self.staff.stock(ITEMS)
        for item, it in stock.items():
            if item in SPREAD and it.total != it.available + it.sold:
                raise Failure(f"units are on their way: {it}")
        return stock

    def outcome(self):
        """Lets the open baskets be abandoned, and returns the verdicts, stock, orders and money."""
        if self.rival:
            self.staff.release(self.rival, key="gives-up")
        self.rig.settle()
        for key in self.open_keys():
            self.rig.provider.decline(key)
        for number in self.numbers:
            purchases.request_review(self.rig.shop, number)
        found = self.call_back()
        assert Pending not in found.values()
        assert not selling.open_keys(self.rig.shop) and not self.rig.has_work()
        for item, it in retry(self.stock_at_rest).items():
            found[item] = it.total, it.available, it.held, it.sold, it.shipped
        for order in map(self.find, self.numbers):
            assert purchases.order_id(self.rig.shop, order.reference) == order.id
            found[order.reference, "refunds"] = self.rig.provider.paid_out_cents(order.reference)
            for it in order.lines:
                name = order.reference, *names_of(order)[it.id]
                found[name] = it.sold, it.shipped, it.billable, it.units, region_of(it)
        return found


def restore(site, twins):
    """Takes the steps after a fire, and returns the outcomes."""
    for twin in twins:
        # A shop's export need not be in the order of time.
        twin.rows.sort(key=lambda row: row["buyer"])
        site.export(f"{twin.tenant}.csv", twin.rows)
    site.export("paid.csv", [row for twin in twins for row in twin.rows])
    assert site.exit_code("restore", "backup", *RESTORE_FLAGS) in (0, 4)
    with site.node("new"):
        retry(lambda: site.call("reopen", "--tokens"))
        for twin in twins:
            twin.call_back()
            for step in twin.journal:
                step()
                if twin.dice.random() < 0.1:
                    twin.call_back()
            assert twin.record() == 0, twin.tenant
        site.call("reopen", "--from=new.resume.csv")
        for twin in twins:
            twin.call_back()
            for item in twin.staff.stock(ITEMS):
                twin.staff.resume_item(item)
            twin.call_back()
        return [twin.outcome() for twin in twins]


@pytest.mark.parametrize("first", range(0, SEEDS, TENANTS))
def test_restored_shop_equals_the_one_that_never_burned(binary, tmp_path, caplog, first):
    site, done, unburnt = Site(binary, tmp_path), Counter(), []
    with site.node("old"):
        site.call("cluster", "init", "--nodes", site.url)
        token = site.call("token", "create", "--all-tenants", "--scope=sell", "--name=shop")
        site.call("access", "require")
        twins = [Twin(site, token, first + n, done) for n in range(TENANTS)]
        points = [twin.dice.randrange(STEPS) for twin in twins]
        for twin, point in zip(twins, points, strict=True):
            twin.live(point)
            twin.journal.clear()
        site.call("backup", "--to=backup")
        done["saved collapse"] = done.pop("collapse", 0)
        for twin, point in zip(twins, points, strict=True):
            twin.live(STEPS - point)
            with twin.databases_put_back():
                unburnt.append(twin.outcome())
    for twin, restored, expected in zip(twins, restore(site, twins), unburnt, strict=True):
        assert restored == expected, twin.tenant
        twin.rig.close()
    assert not failures_in(caplog)
    # The seeds of CI take every step, and have an order that waits for a lost call.
    assert first > 0 or len(+done) == 17, done


def test_operator_learns_of_a_misstep_and_can_mend_it(binary, tmp_path, capfd):
    site = Site(binary, tmp_path)
    staff = Client(site.url)
    with site.node("old"):
        site.call("cluster", "init", "--nodes", site.url)
        for item, total in {"mug": 2, "cap": 2, "hall": 0}.items():
            staff.put_item(item, {"total": total})
        staff.put_item("kit", {"total": 2, "includes": [{"item": "mug", "quantity": 1}]})
        staff.put_section("hall", {"section": "s", "rows": [{"numbers": [1, 2]}]})
        site.call("backup", "--to=backup")
        seat, other = staff.units("hall")
    (tmp_path / "paid.csv").write_text(
        "item,buyer,key,quantity,seats,as_order,order_reference,line_included,line_change,shipped\n"
        f"hall,zed,z,1,{seat},yes,z,,,\ncap,zed,z,1,,yes,z,,1,1\nhall,zed,z,1,{seat},yes,z,,2,\n"
        f"hall,ann,a,1,{seat},yes,a,,,\nkit,max,m,1,,yes,m,,,\n"
    )
    assert site.exit_code("restore", "backup", *RESTORE_FLAGS) == 4
    printed = "".join(capfd.readouterr())
    assert "2 rows (2, 5) share seats" in printed
    assert re.search("row 6: .* are not the parts", printed)
    with site.node("new"):
        retry(lambda: site.call("item", "resume", "mug"))
        change = partial(staff.change, next(staff.find_orders("z")).id)
        assert "first pause every item" in change(key="c1", lines=[{"item": "cap"}]).detail
        staff.pause_item("mug")
        assert isinstance(change(key="c1", lines=[{"item": "cap"}]), Done)
        assert seat in change(key="c2", lines=[{"item": "hall", "units": [seat]}]).detail
        assert isinstance(change(key="c2", lines=[{"item": "hall", "units": [other]}]), Done)
        assert site.exit_code("sales", "record", "--from=paid.csv") == 1
        assert re.search("row 4: .* has added other units", capfd.readouterr().out)
        assert staff.stock(["cap"])["cap"].shipped == 1
