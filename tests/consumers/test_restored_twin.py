"""Burns the shop of docs/guides/checkout.md, and restores it by the steps of the manual.

Each seed is a tenant, whose random history is backed up at a random point. The restored twin gets
every callback again, also between the steps. It must end with the stock and the verdicts of the
twin that never burned. `TWIN_SEEDS=200` runs more.
"""

import csv
import os
import random
import re
import subprocess
import time
from collections import Counter
from contextlib import contextmanager, suppress
from copy import deepcopy
from dataclasses import replace
from functools import partial
from itertools import count

import pytest
from holdfast import Client, Done, Pending, Refused
from servers import Failure, free_addresses, retry, run, serve, wait_until
from test_manual_shop import PROGRAM, is_at_rest

SEEDS, TENANTS, STEPS = int(os.environ.get("TWIN_SEEDS", "10")), 10, 50
WAREHOUSES = ["tea/berlin", "tea/lyon"]
TOTALS = {"mug": 14, "cap": 8, "kit": 9, "tea/berlin": 2, "tea/lyon": 9}
SPREAD = {"shoe": {}, "boot": {"limit_per_buyer": 6}}
COLUMNS = "tenant item buyer key quantity seats as_order order_reference checkout_paid_at"
COLUMNS += " checkout_refunded line_included line_change"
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
            csv.writer(file).writerows([COLUMNS.split(), *rows])


def names_of(order):
    """Names each line in a way that outlasts a restore."""
    seen, names = Counter(), {}
    for line in order.lines:
        kind = line.item, line.change, line.included
        seen[kind] += 1
        names[line.id] = *kind, seen[kind]
    return names


class Twin:
    def __init__(self, site, token, seed, done):
        self.site, self.tenant, self.done = site, f"t{seed}", done
        self.dice, self.keys = random.Random(seed), count()
        operator = (site.folder / "operator-token").read_text().strip()
        self.staff = Client(site.url, tenant=self.tenant, token=operator)
        self.shop = {"print": lambda *_: None, "staff": self.staff}
        exec(PROGRAM.replace('Client("http://127.0.0.1:7101")', "staff"), self.shop)
        self.shop["client"] = Client(site.url, tenant=self.tenant, token=token)
        self.goods = ["mug", "mug", "cap", "kit", "hall", "hall", "from"]
        self.shop["PRICES"] |= dict.fromkeys([*TOTALS, "hall", "print", *SPREAD], 100)
        # The rows of the export, and the calls that an operator would repeat.
        self.rows, self.journal, self.numbers, self.changed = [], [], [], {}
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
            return choice | {"quantity": self.dice.randint(1, 2)}

        return [line(it) for it in self.dice.choices(self.goods, k=self.dice.randint(1, most))]

    def find(self, number):
        paid = (it for it in self.staff.find_orders(number) if it.state in ("sold", "returned"))
        return next(paid, None)

    def pick(self):
        return self.find(next(iter(self.dice.sample(self.numbers, len(self.numbers)))))

    def open_keys(self):
        return [key for key, it in self.shop["payments"].items() if it["state"] == "open"]

    def note(self, order, lines, refunded="no"):
        key, now = order.reference, time.time_ns() // 1_000_000
        for it in lines:
            units = it.quantity, " ".join(it.units or [])
            facts = "yes", key, now, refunded, "yes" if it.included else "no", it.change or ""
            self.rows.append((self.tenant, it.item, order.buyer, key, *units, *facts))

    def begin(self):
        key, buyer = f"k{next(self.keys)}", self.dice.choice(["ann", "max", "zed"])
        self.shop["begin"](key, {"buyer": buyer, "reference": key, "lines": self.lines(3)})

    def pay(self):
        key = next(reversed(self.open_keys()))
        self.shop["payments"][key]["state"] = "paid"
        order = self.shop["check_out"](key).hold
        self.note(order, order.lines)
        self.numbers.append(key)

    def buy(self):
        self.begin()
        self.pay()

    def decline(self):
        key = next(iter(self.open_keys()))
        order = next(self.staff.find_orders(key))
        self.shop["payments"][key]["state"] = "declined"
        self.shop["check_out"](key)
        self.note(order, order.lines, refunded="yes")

    def some_of(self, line):
        units = {"units": line.units[:1]} if line.units else {"quantity": 1}
        return units | {"hold": line.id, "after_shipment": not line.to_ship}

    def change(self):
        order, key = self.pick(), f"c{next(self.keys)}"
        sold = [it for it in order.lines if it.sold and not it.included]
        returns = [self.some_of(it) for it in sold if self.dice.random() < 0.5]
        lines = self.lines(2) if self.dice.random() < 0.6 or not returns else []
        self.shop["changes"][key] = {"order_id": order.id, "returns": returns, "lines": lines}
        self.shop["payments"][key] = {"cents": 1, "state": "paid"}
        if isinstance(result := self.shop["make_change"](key), Refused):
            return
        added = result.hold.lines[order.line_count :]
        self.note(order, added)
        self.changed[key] = order.reference
        got = [
            {"item": it.item} | ({"units": it.units} if it.units else {"quantity": it.quantity})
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

    def ship(self):
        self.act(lambda packed, new: self.staff.ship(replace(packed, id=new.id)))

    def take_back(self):
        terms = {"key": f"r{next(self.keys)}", "after_shipment": self.dice.random() < 0.5}
        self.act(lambda _, new: self.staff.return_units(new.id, **terms))

    def change_kit(self):
        parts = [{"item": self.dice.choice(["mug", "cap"]), "quantity": self.dice.randint(1, 2)}]
        define = partial(self.staff.put_item, "kit", {"includes": parts})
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
        payments, results = self.shop["payments"], {}
        for key in self.dice.sample(list(payments), len(payments)):
            was_paid = self.shop["is_paid"](key)
            result = self.shop["make_change" if key in self.shop["changes"] else "check_out"](key)
            assert self.shop["is_paid"](key) == was_paid, (self.tenant, key, result)
            results[key] = type(result)
        return results

    def stock_at_rest(self):
        """Reads the stock. A transfer can begin after the audit, so the rows must add up too."""
        wait_until("the stock has arrived", lambda: is_at_rest(self.staff, SPREAD))
        stock = self.staff.stock(list(self.shop["PRICES"]))
        for item, it in stock.items():
            if item in SPREAD and it.total != it.available + it.sold:
                raise Failure(f"units are on their way: {it}")
        return stock

    def outcome(self):
        """Lets the open baskets be abandoned, and returns the verdicts, stock and orders."""
        for key in self.open_keys():
            self.shop["payments"][key]["state"] = "declined"
        for key, number in self.changed.items():
            self.shop["changes"][key]["order_id"] = self.find(number).id
        found = self.call_back()
        assert Pending not in found.values()
        for item, it in retry(self.stock_at_rest).items():
            found[item] = it.total, it.available, it.held, it.sold, it.shipped
        for order in map(self.find, self.numbers):
            for it in order.lines:
                name = order.reference, *names_of(order)[it.id]
                found[name] = it.sold, it.shipped, it.billable, it.units
        return found


def restore(site, twins):
    """Takes the steps after a fire, and returns the outcomes."""
    for twin in twins:
        # A shop's export need not be in the order of time.
        twin.rows.sort(key=lambda row: row[2])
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
            for item in twin.staff.stock(list(twin.shop["PRICES"])):
                twin.staff.resume_item(item)
            twin.call_back()
        return [twin.outcome() for twin in twins]


@pytest.mark.parametrize("first", range(0, SEEDS, TENANTS))
def test_restored_shop_equals_the_one_that_never_burned(binary, tmp_path, first):
    site, done, unburnt = Site(binary, tmp_path), Counter(), []
    with site.node("old"):
        site.call("cluster", "init", "--nodes", site.url, "--shop")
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
            payments = deepcopy(twin.shop["payments"])
            unburnt.append(twin.outcome())
            twin.shop["payments"] = payments
    for twin, restored, expected in zip(twins, restore(site, twins), unburnt, strict=True):
        assert restored == expected, twin.tenant
    # The seeds of CI take every step, and have an order that waits for a lost call.
    assert first > 0 or len(+done) == 12, done


def test_operator_learns_of_a_misstep_and_can_mend_it(binary, tmp_path, capfd):
    site = Site(binary, tmp_path)
    staff = Client(site.url)
    with site.node("old"):
        site.call("cluster", "init", "--nodes", site.url, "--shop")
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
