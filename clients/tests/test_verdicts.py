"""A payment gets one verdict from every client: with time to pay, two callers and older nodes."""

import json
import re
import subprocess
import uuid

import pytest
from ageing import DAY, HOUR, MINUTE, AgeingNode, ms_of
from holdfast import Client
from proxy import Proxy, problem
from test_after_sale import each_implementation
from test_catalogue import call, run, total
from test_checkout import (
    BRIEF,
    HOLD,
    ORDER,
    DuringPayment,
    await_expiry,
    check,
    checkout,
    expire,
    place,
    summary,
)
from test_clients import DRIVERS, ROOT, Shop
from test_seats import verdicts
from test_stock import eventually
from webshop.provider import StandInProvider
from webshop.shop import Shop as Webshop

PAGE = {"pay_within_ms": 30 * MINUTE, "charge": None}
INVOICE = {"pay_within_ms": 14 * DAY, "charge": None}
OPEN, AWAITED = "pending payment charge", "pending payment"
LAST = {"buyer": "ann", "lines": [{"item": "last"}]}
NONE = {"buyer": "ann", "item": "none"}
CART = HOLD | {"lines": [{"item": "none"}]}


def await_unheld(shop):
    eventually(shop.figures, lambda figures: figures["held"] == 0)


def pages_and_transfers(urls, language):
    """A shop with default rules. Like each story, it yields the age at which it goes on."""
    shop = Shop(urls, 9)
    last = Shop(urls, 1, "last", shop.tenant)
    invoices = [checkout(key, ORDER, **INVOICE) for key in ("transfer", "unpaid")]
    invoices.append(checkout("taken", LAST, **INVOICE))
    begun = [checkout("page", ORDER, **PAGE), *invoices]
    page, transfer, *_ = check(shop, language, [(each, OPEN) for each in begun])
    assert page["expires_at"] == page["pay_by"]
    assert ms_of(transfer["pay_by"]) - ms_of(transfer["expires_at"]) == 14 * DAY - 2 * HOUR
    assert transfer["pay_by"] in transfer["detail"] and transfer["expires_at"] in transfer["detail"]
    place(shop.client, "basket", ORDER)
    yield 25 * MINUTE
    cases = [(begun[0], OPEN), (checkout("basket", ORDER, **PAGE), OPEN)]
    assert check(shop, language, cases)[0] == page
    check(shop, language, [(checkout("page", ORDER, **PAGE, paid=True), "sold")])
    yield 3 * HOUR
    cases = [(each, AWAITED) for each in [*invoices, checkout("unpaid", ORDER, charge=None)]]
    cases.append((checkout("basket", ORDER, **PAGE), "not-sold overdue refund"))
    check(shop, language, cases)
    await_unheld(last)
    place(shop.client, "rival", LAST, "confirm")
    yield 13 * DAY
    job, *_ = check(shop, language, [(each, AWAITED) for each in invoices])
    assert job["pay_by"] == transfer["pay_by"]
    check(shop, language, [(checkout("taken", LAST, charge=None), AWAITED)])
    cases = [
        (checkout("transfer", ORDER, **INVOICE, paid=True), "sold"),
        (checkout("taken", LAST, **INVOICE, paid=True), "not-sold hold-expired refund"),
    ]
    assert "cannot take its units again" in check(shop, language, cases)[1]["detail"]
    shop.client.adjust("last", 1, key="in", reason="delivery")
    yield 15 * DAY
    cases[1] = (cases[1][0], "not-sold hold-released refund")
    check(shop, language, [*cases, (invoices[1], "not-sold overdue refund")])
    eventually(shop.figures, lambda figures: figures == {"held": 0, "sold": 2})


def units_held_for_a_transfer(urls, language):
    shop, rule = Shop(urls, 1), {"hold_for_payment_ms": 14 * DAY}
    assert run(shop, language, call("put_order_book", rule)).items() >= rule.items()
    check(shop, language, [(checkout("o", ORDER, **INVOICE), OPEN)])
    yield 13 * DAY
    check(shop, language, [(checkout("o", ORDER, **INVOICE), OPEN)])
    assert shop.client.place("x", key="rival").reason == "sold-out"
    check(shop, language, [(checkout("o", ORDER, **INVOICE, paid=True), "sold")])


def refunded_single_holds(urls, language):
    shop = Shop(urls, 9)
    Shop(urls, 0, "none", shop.tenant)
    held = place(shop.client, "released", HOLD)
    shop.client.release(held.id, key=f"{held.id}-release")
    shop.client.place(**NONE, key="voided", again=True)
    keys = {"declined": HOLD, "released": HOLD, "refused": NONE, "voided": NONE, "cart": CART}

    def all_are_refunded(**options):
        results = run(shop, language, *(checkout(*each, **options) for each in keys.items()))
        assert all(re.fullmatch("not-sold .* refund", summary(it)) for it in results), results

    all_are_refunded(charge=False)
    shop.client.adjust("none", 9, key="in", reason="delivery")
    yield 15 * DAY
    all_are_refunded(paid=True)


@pytest.mark.parametrize("founding", ["--shop", "--homes=item"])
def test_payments_of_two_weeks_get_one_verdict_while_the_job_runs(binary, tmp_path, founding):
    stories = [pages_and_transfers, refunded_single_holds]
    stories += [units_held_for_a_transfer] if founding == "--shop" else []
    languages = DRIVERS if founding == "--shop" else ["rust"]
    with AgeingNode(binary, tmp_path) as node:
        node.found(founding)
        due = {story(node.urls, language): 0 for story in stories for language in languages}
        while due:
            story = min(due, key=due.get)
            if (age_ms := due.pop(story)) > node.age_ms:
                node.restart_at(age_ms)
            if age_ms := next(story, None):
                due[story] = age_ms


@each_implementation
def test_checkout_of_its_own_order_makes_two_changes(shop_node, language):
    shop = Shop(shop_node, 1)
    with Proxy(shop.node, ["pass"]) as proxy:
        [sold] = shop.run(language, [proxy.url], [checkout("o", ORDER, pay_within_ms=HOUR)])
    assert summary(sold) == "sold charge"
    assert [it.path.split("/")[-1] for it in proxy.requests + proxy.reads] == ["orders", "confirm"]


@each_implementation
def test_order_that_another_caller_renews_during_the_payment_is_sold(shop_node, language):
    shop, confirmed = Shop(shop_node, 1), []
    shop.client.put_order_book({"hold": BRIEF})

    def renew(hold):
        if not confirmed:
            await_expiry(shop.client, hold)
            shop.client.put_order_book({"hold": {}})
            options = {"charge": lambda *_: None, "refund": pytest.fail, "pay_within_ms": HOUR}
            shop.client.checkout(ORDER, key="o", **options)
        confirmed.append(hold)

    with DuringPayment(shop, renew) as proxy:
        [sold] = shop.run(language, [proxy.url], [checkout("o", ORDER)])
    assert summary(sold) == "sold charge"
    assert confirmed == [sold["hold"]["renews"], sold["hold"]["id"]]


@each_implementation
def test_refused_renewal_ends_the_key_without_a_charge(shop_node, language):
    shop = Shop(shop_node, 1)
    expire(shop, "o", ORDER)
    rival = place(shop.client, "rival", HOLD)
    check(shop, language, [(checkout("o", ORDER, **PAGE), "not-sold hold-expired refund")])
    shop.client.release(rival.id, key="back")
    check(shop, language, [(checkout("o", ORDER, paid=True), "not-sold hold-released refund")])


@each_implementation
def test_order_that_outlives_its_time_to_pay_is_cancelled(shop_node, language):
    shop = Shop(shop_node, 1)
    body = {"buyer": "ann", "lines": [{"item": "x", "quantity": 1}], "pay_within_ms": 1}
    order = shop.client.request("POST", "/v1/orders", body, key="o")
    while shop.client.get_hold(order["id"]).pay_in_ms:
        # A change moves ledger time.
        shop.client.adjust("x", 1, key=uuid.uuid4().hex, reason="delivery")
    shop.client.request("POST", "/v1/orders", body | {"reacquire": True}, key="o")
    check(shop, language, [(checkout("o", ORDER, **PAGE), "not-sold overdue charge refund")])


def test_command_line_sets_and_removes_the_hold_for_payments(binary, shop_node):
    shop = Shop(shop_node, 1)
    rules = [binary, "--url", shop_node[0], "--tenant", shop.tenant, "order", "rules"]
    for text, expected in ("14d", 14 * DAY), ("0", None):
        subprocess.run([*rules, "--hold-for-payment", text], check=True)
        assert shop.client.order_book().get("hold_for_payment_ms") == expected
    assert subprocess.call([*rules, "--hold-for-payment", "61d"]) == 2


class RefusedUntilVoid(Proxy):
    """Refuses a line until the void arrives, as if another caller's order came in between."""

    def forward(self, request):
        if any(it.path.endswith("/void") for it in self.requests):
            return super().forward(request)
        return 409, json.dumps(problem(409, "sold-out", line=0)).encode(), {}


@pytest.mark.parametrize(
    ("options", "first", "then"),
    [({}, "not-sold hold-expired refund", "not-sold hold-released refund"), (PAGE, OPEN, "sold")],
    ids=["released", "renewed"],
)
@each_implementation
def test_expired_order_that_the_void_finds_has_one_verdict(
    shop_node, language, options, first, then
):
    shop = Shop(shop_node, 1)
    expire(shop, "o", ORDER)
    with RefusedUntilVoid(shop.node, ["pass"]) as proxy:
        [result] = shop.run(language, [proxy.url], [checkout("o", ORDER, **options)])
    assert summary(result) == first
    check(shop, language, [(checkout("o", ORDER, paid=True), then)])


@each_implementation
def test_only_a_first_try_gives_up_its_key_in_an_outage(shop_node, language):
    shop, script = Shop(shop_node, 2), ["break", "403 forbidden", "pass"]
    paid, new = checkout("paid", ORDER, paid=True), checkout("new", ORDER, first_try=True)
    check(shop, language, [(paid, "pending forbidden")], script=script)
    check(shop, language, [(new, "not-sold forbidden")], script=script)
    check(shop, language, [(paid, "sold"), (checkout("new", ORDER), "not-sold key-voided refund")])


@each_implementation
def test_time_to_pay_needs_an_order_and_has_a_limit(shop_node, language, capfd):
    shop = Shop(shop_node, 1)
    for purchase, time_ms, advice in (HOLD, 0, "needs an order"), (ORDER, 60 * DAY + 1, "60 days"):
        try:
            error = str(run(shop, language, checkout("o", purchase, pay_within_ms=time_ms)))
        except subprocess.CalledProcessError:
            error = capfd.readouterr().err
        assert advice in error
    check(shop, language, [(checkout("o", ORDER, pay_within_ms=60 * DAY), "sold charge")])


def removals(shop, language, **options):
    """Takes five units from `x` by each kind of call, and returns the three results."""
    change = {"item": "x", "delta": -5, "key": "many", "reason": "lost"}
    move = call("move", "x", "y", quantity=5, key="move", reason="van", **options)
    single = call("adjust", "x", -5, key="single", reason="lost", **options)
    *results, many = run(shop, language, move, single, call("adjust_many", [change], **options))
    return verdicts(results + many)


@each_implementation
def test_repeated_removal_is_refused_for_good(shop_node, language):
    shop = Shop(shop_node, 2)
    Shop(shop_node, 0, "y", shop.tenant)
    assert removals(shop, language, again=True) == ["stock-committed"] * 3
    with Proxy(shop.node, ["late", "pass"]) as proxy:
        move = call("move", "x", "y", quantity=5, key="late", reason="van")
        assert verdicts(shop.run(language, [proxy.url], [move])) == ["stock-committed"]
        shop.client.adjust("x", 50, key="in", reason="delivery")
        assert proxy.forward(proxy.late[0])[0] == 409
    assert (removals(shop, language), total(shop)) == (["stock-committed"] * 3, 52)


class ForgottenLine(Proxy):
    """Leaves a cart's last line out of every read."""

    def forward(self, request):
        status, body, headers = super().forward(request)
        if request.method == "GET":
            cart = json.loads(body)
            body = json.dumps(cart | {"lines": cart["lines"][:-1]}).encode()
        return status, body, headers


@each_implementation
def test_forgotten_line_does_not_count_as_returned(shop_node, language):
    shop = Shop(shop_node, 1)
    Shop(shop_node, 1, "none", shop.tenant)
    cart = place(shop.client, "o", CART, "confirm", "return_units")
    with ForgottenLine(shop.node, ["as-released"]) as proxy:
        results = shop.run(language, [proxy.url], [call("confirm", cart.id, key="confirm")])
    assert verdicts(results) == ["done"]


def blocks_of(page):
    return re.findall(r"(?ms)^```python\n(.*?)^```", (ROOT / "docs" / page).read_text())


def open_webshop(client, folder):
    return Webshop(client, StandInProvider(folder / "provider.db"), folder / "shop.db")


class KillsAtConfirm(Proxy):
    """Lets the first confirm take effect, kills its node, and answers nothing from then on."""

    def __init__(self, url, process):
        super().__init__(url.removeprefix("http://"), ["pass"])
        self.process = process

    def forward(self, request):
        answer = super().forward(request)
        if request.path.endswith("/confirm"):
            self.script = self.read_script = ["break"]
            self.process.kill()
            raise ConnectionError
        return answer


def test_program_of_the_manual_sells_through_a_killed_leader(start_cluster, processes, capsys):
    nodes, program = start_cluster(), {}

    def leads(url):
        return Client(url).request("GET", "/admin/v1/cluster")["shards"][0]["role"] == "leader"

    leader = eventually(lambda: next(filter(leads, nodes), None), bool)
    # The other blocks are excerpts of the program.
    selling = [it for it in blocks_of("guides/checkout.md") if not it.startswith("# examples/")]
    with KillsAtConfirm(leader, processes[leader]) as proxy:
        arguments = f"{[proxy.url, *nodes]}, timeout=90, attempt_timeout=30"
        text, changes = re.subn(r'"http://127\.0\.0\.1:7101"', arguments, "".join(selling))
        assert changes == 1
        exec(text, program)
        # One node's replica may lag.
        eventually(
            lambda: program["client"].stock(["boots"])["boots"],
            lambda boots: (boots.available, boots.held, boots.sold) == (5, 0, 0),
        )
    assert processes[leader].wait(60) == -9
    assert capsys.readouterr().out.splitlines() == re.findall(r"(?m)^# (.*)$", text)
