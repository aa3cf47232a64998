"""The checkouts without a client library, in Python and in Go, meet the same faults."""

import json
import shutil
import uuid
from collections import namedtuple
from functools import partial
from pathlib import Path

import pytest
from generators import GUIDE, ROOT
from holdfast import Client
from proxy import Proxy
from servers import run
from test_checkout import expire
from test_clients import Shop
from test_gateways import STEPS
from test_stock import eventually
from test_verdicts import KillsAtConfirm, blocks_of

Outcome = namedtuple("Outcome", "verdict calls error", defaults=[""])
SOLD = Outcome("sold", ["charge"])
# Faults after which a repeat of the same request decides it.
LOSSES = [
    "lose-answer",
    "break",
    "cut",
    "silence",
    "503 not-serving",
    "504",
    "429 too-many-requests",
]


def python_checkout(nodes, key, lines, charge, paid):
    program, calls = {"__name__": "page"}, []
    exec(blocks_of("reference/retries.md")[0], program)
    program["NODES"] = [url.removeprefix("http://") for url in nodes]

    def called(name, result, _key):
        calls.append(name)
        return result

    payments = partial(called, "charge", charge), partial(called, "refund", None)
    try:
        return Outcome(program["checkout"](key, "ann", lines, *payments, paid=paid), calls)
    except (program["Unanswered"], RuntimeError) as error:
        return Outcome("pending", calls, str(error))


def go_checkout(driver, nodes, key, lines, charge, paid):
    job = {"nodes": nodes, "key": key, "buyer": "ann", "lines": lines}
    job |= {"charge": charge, "paid": paid}
    return Outcome(**json.loads(run(driver, input=json.dumps(job))))


@pytest.fixture(scope="module")
def go_module(tmp_path_factory):
    """A copy of examples/go with the built driver."""
    if not shutil.which("go"):
        pytest.skip("Go is not installed")
    module = tmp_path_factory.mktemp("go") / "shop"
    shutil.copytree(ROOT / "examples/go", module)
    shutil.copytree(Path(__file__).with_name("checkout"), module / "test")
    run("go", "build", "-o", "driver", "./test", cwd=module)
    return module


class Till:
    """One key and one item of the default tenant, with one of the programs."""

    def __init__(self, program, nodes, total=2):
        self.program, self.nodes, self.key = (
            program,
            nodes,
            f"{uuid.uuid4().hex}/%?".ljust(128, "x"),
        )
        self.shop = Shop(nodes, total, uuid.uuid4().hex, "default")
        self.lines = [{"item": self.shop.item, "quantity": 2}]

    def checkout(self, nodes=None, charge=True, paid=False):
        return self.program(nodes or self.nodes, self.key, self.lines, charge, paid)

    def through(self, *script, **options):
        with Proxy(self.shop.node, script) as self.proxy:
            return self.checkout([self.proxy.url], **options)

    def figures(self):
        return tuple(self.shop.figures().values())


@pytest.fixture(params=["python", "go"])
def program(request):
    if request.param == "python":
        return python_checkout
    return partial(go_checkout, request.getfixturevalue("go_module") / "driver")


@pytest.fixture
def till(program, shop_node):
    return Till(program, shop_node)


def test_payment_page_sells_once(till):
    assert (till.checkout(charge=None), till.figures()) == (("pending", ["charge"], ""), (2, 0))
    for _ in "callback", "job":
        assert (till.checkout(paid=True), till.figures()) == (("sold", [], ""), (0, 2))


def test_only_a_paid_placement_has_the_urgent_header(till):
    for paid, expected in (False, None), (True, "true"):
        with Proxy(till.shop.node, ["pass"]) as proxy:
            till.checkout([proxy.url], charge=None, paid=paid)
        assert proxy.requests[0].headers.get("holdfast-urgent") == expected


def test_declined_key_never_buys(till):
    assert till.checkout(charge=False) == ("cancelled", ["charge", "refund"], "")
    assert (till.checkout(paid=True), till.figures()) == (("cancelled", ["refund"], ""), (0, 0))


def test_refused_key_never_buys(till):
    rival = till.shop.client.place(till.shop.item, key="rival").hold
    assert till.checkout() == ("refused", ["refund"], "")
    till.shop.client.release(rival.id, key="back")
    assert (till.checkout(paid=True), till.figures()) == (("refused", ["refund"], ""), (0, 0))


def test_returned_order_gets_no_second_refund(till):
    till.checkout()
    lines = till.shop.client.request("GET", f"/v1/holds?item={till.shop.item}")
    order_id = lines["holds"][0]["cart"]
    till.shop.client.return_units(order_id, key="back")
    assert till.checkout(paid=True) == ("returned", [], "")


@pytest.mark.parametrize("wrong", [{"item": "misspelt"}, {"quantity": 0}])
def test_wrong_order_is_refused_for_good(till, wrong):
    """A pending order would be charged whenever its item appears."""
    right, till.lines = till.lines, [till.lines[0] | wrong]
    assert till.checkout() == ("refused", ["refund"], "")
    till.lines = right
    assert (till.checkout(), till.figures()) == (("refused", ["refund"], ""), (0, 0))


@pytest.mark.parametrize("key", ["", "ü", '"quoted"', "k" * 129])
def test_go_charges_nothing_for_a_key_that_cannot_be_sent(go_module, shop_node, key):
    till = Till(partial(go_checkout, go_module / "driver"), shop_node)
    till.key = key
    _, calls, error = till.checkout()
    assert (calls, till.figures()) == ([], (0, 0)) and "must match" in error


def test_late_payment_takes_the_units_again(till):
    expire(till.shop, till.key, {"buyer": "ann", "lines": till.lines})
    assert (till.checkout(paid=True), till.figures()) == (("sold", [], ""), (0, 2))


def test_expired_order_is_released_before_the_refund(till):
    expire(till.shop, till.key, {"buyer": "ann", "lines": till.lines})
    rival = till.shop.client.place(till.shop.item, key="rival").hold
    assert till.checkout(paid=True) == ("cancelled", ["refund"], "")
    till.shop.client.release(rival.id, key="back")
    assert (till.checkout(paid=True), till.figures()) == (("cancelled", ["refund"], ""), (0, 0))


@pytest.mark.parametrize("loss", LOSSES)
def test_each_call_is_repeated_after_a_loss(till, loss):
    assert (till.through(loss, "pass", loss, "pass"), till.figures()) == (SOLD, (0, 2))


def test_refusal_after_a_lost_answer_finds_the_order(till):
    assert till.through("lose-answer", "409 sold-out", "pass") == SOLD
    assert till.figures() == (0, 2)


def test_late_placement_holds_nothing_after_the_refund(till):
    assert till.through("late", "409 sold-out", "pass") == ("refused", ["refund"], "")
    [late] = till.proxy.late
    assert (till.proxy.forward(late)[0], till.figures()) == (409, (0, 0))


@pytest.mark.parametrize("step", STEPS)
def test_foreign_answer_refunds_nothing(program, shop_node, step):
    before_each_call = {
        "place": ([], True),
        "void": (["409 sold-out"], True),
        "confirm": (["pass"], True),
        "release": (["pass"], False),
    }
    for call, (before, charge) in before_each_call.items():
        verdict, calls, error = Till(program, shop_node).through(*before, step, charge=charge)
        assert verdict == "pending" and "refund" not in calls and "not from Holdfast" in error, call


def test_order_sells_once_through_a_killed_leader(program, start_cluster, processes):
    def leads(url):
        return Client(url).request("GET", "/admin/v1/cluster")["shards"][0]["role"] == "leader"

    nodes = start_cluster()
    till = Till(program, nodes)
    leader = eventually(lambda: next(filter(leads, nodes), None), bool)
    with KillsAtConfirm(leader, processes[leader]) as proxy:
        assert till.checkout([proxy.url])[:2] == ("pending", ["charge"])
    assert (till.checkout(paid=True), till.figures()) == (("sold", [], ""), (0, 2))


def test_go_program_prints_what_the_guide_shows(go_module, shop_node):
    item = Shop(shop_node, 3, uuid.uuid4().hex, "default").item
    command = ["go", "run", ".", "-url", shop_node[0], "-item", item]
    assert run(*command, cwd=go_module).startswith("sold hld_")
    refusal = run(*command, "-key", "order-2", cwd=go_module)
    assert refusal == "refused insufficient-stock" and f"# {refusal}\n" in GUIDE
    run("go", "vet", "./...", cwd=go_module)
