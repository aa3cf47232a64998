"""The checkout of every client: the money and the units agree, whatever interrupts it."""

import asyncio
import json
import subprocess

import pytest
from holdfast import Client
from proxy import Proxy
from servers import dev_node, free_addresses, serve
from test_after_sale import each_implementation
from test_catalogue import call, has, run
from test_clients import Shop
from test_stock import eventually

X = [{"item": "x"}]
HOLD, ORDER = {"buyer": "ann", "item": "x"}, {"buyer": "ann", "lines": X}
BRIEF = {"ttl_ms": 1}


def checkout(key, purchase, **options):
    return call("checkout", purchase, key=key, **{"charge": True} | options)


def summary(result):
    return " ".join(filter(None, [result["outcome"], result.get("reason"), *result["payments"]]))


def check(shop, language, cases, **faults):
    """Runs the checkouts at once, and compares the summary of each."""
    results = run(shop, language, *(each for each, _ in cases), **faults)
    results = results if len(cases) > 1 else [results]
    assert [summary(it) for it in results] == [expected for _, expected in cases], results
    return results


def await_expiry(client, hold):
    eventually(lambda: client.get_hold(hold).state, lambda state: state == "expired")


def place(client, key, purchase, *steps):
    """Leaves what an interrupted checkout, or the shop, has done with the key."""
    hold = (client.place if "item" in purchase else client.place_order)(**purchase, key=key).hold
    for step in steps:
        assert getattr(client, step)(hold.id, key=step).hold
    if purchase.get("ttl_ms") == 1:
        await_expiry(client, hold.id)
    return hold


def expire(shop, key, purchase):
    """Leaves an expired order whose renewal has the usual lifetime."""
    shop.client.put_order_book({"hold": BRIEF})
    shop.client.place_order(**purchase, key=key)
    eventually(shop.figures, lambda figures: figures["held"] == 0)
    shop.client.put_order_book({"hold": {}})


@pytest.mark.parametrize("purchase", [HOLD, ORDER], ids=["hold", "order"])
@each_implementation
def test_checkout_resumes_from_every_state(shop_node, language, purchase):
    shop = Shop(shop_node, 20)
    client, brief = shop.client, purchase | BRIEF
    place(client, "held", purchase)
    place(client, "sold", purchase, "confirm")
    place(client, "released", purchase, "release")
    place(client, "returned", purchase, "confirm", "return_units")
    expired, _ = (place(client, key, brief) for key in ("expired", "late"))
    cases = [
        (checkout("sold", purchase), "sold"),
        (checkout("new", purchase), "sold charge"),
        (checkout("held", purchase), "sold charge"),
        (checkout("open", purchase, charge=None), "pending payment charge"),
        (checkout("declined", purchase, charge=False), "not-sold declined charge refund"),
        (checkout("released", purchase), "not-sold hold-released refund"),
        (checkout("returned", purchase), "not-sold hold-released"),
        (checkout("expired", brief), "not-sold hold-expired refund"),
        (checkout("late", brief, paid=True), "sold"),
        (checkout("sold", purchase | {"reference": "other"}), "pending idempotency-key-reused"),
    ]
    sold, *_ = check(shop, language, cases)
    assert purchase is HOLD or has(sold["hold"], {"lines": X})
    assert client.confirm(expired.id, key="late", reacquire=True).reason == "hold-released"
    assert shop.figures() == {"held": 1, "sold": 4}


@each_implementation
def test_checkout_gives_no_paid_unit_back_and_sees_returned_lines(shop_node, language, capfd):
    shop = Shop(shop_node, 2)
    [line] = place(shop.client, "o", ORDER, "confirm").lines
    exchange = ORDER | {"returns": {"hold": line.id, "quantity": 1}}
    try:
        refusal = str(run(shop, language, checkout("swap", exchange, charge=False)))
    except subprocess.CalledProcessError:
        refusal = capfd.readouterr().err
    assert "surcharge" in refusal
    assert shop.figures() == {"held": 0, "sold": 1}
    shop.client.return_units(line.id, key="back")
    check(shop, language, [(checkout("o", ORDER), "not-sold returned")])


@each_implementation
def test_refusal_is_refunded_only_after_a_void(shop_node, language):
    shop = Shop(shop_node, 0)
    shop.client.put_item("list", {"total": 0, "limit_per_buyer": 1, "waiting": {}})
    Shop(shop_node, 1, "paused", shop.tenant).client.pause_item("paused")
    paused = ORDER | {"lines": [{"item": "paused"}]}
    cases = [
        (checkout("first", ORDER, first_try=True), "not-sold sold-out"),
        (checkout("repeat", ORDER), "not-sold sold-out refund"),
        (checkout("typo", ORDER | {"lines": [{"item": "z"}]}), "not-sold not-found refund"),
        (checkout("paused", paused), "pending item-paused"),
        (checkout("wait", HOLD | {"item": "list", "wait_ms": 600_000}), "pending waiting"),
    ]
    check(shop, language, cases)
    shop.client.adjust("x", 2, key="in", reason="delivery")
    shop.client.resume_item("paused")
    cases = [
        (checkout("first", ORDER), "sold charge"),
        (checkout("repeat", ORDER), "not-sold key-voided refund"),
        (checkout("paused", paused), "sold charge"),
    ]
    check(shop, language, cases)


@each_implementation
def test_order_awaits_an_upgrade(shop_node, language):
    cases = [(checkout("o", ORDER), "pending cluster-refused")]
    check(Shop(shop_node, 1), language, cases, script=["409 cluster-refused 1 schema-version"])


class DuringPayment(Proxy):
    """Calls `act` with the hold before its confirm arrives."""

    def __init__(self, shop, act):
        super().__init__(shop.node, ["pass"])
        self.act = act

    def forward(self, request):
        if request.path.endswith("/confirm"):
            self.act(request.path.split("/")[3])
        elif request.path.endswith(":batch"):
            for operation in json.loads(request.body)["operations"]:
                if operation["op"] == "confirm":
                    self.act(operation["hold"])
        return super().forward(request)


@each_implementation
def test_order_changes_while_its_buyer_pays(shop_node, language):
    shop = Shop(shop_node, 1)
    client, items = shop.client, {"edited": {}, "expired": BRIEF, "taken": BRIEF}

    def act(hold):
        item = client.get_hold(hold).lines[0].item
        if item == "edited":
            return client.place_order(X, key="edit", buyer="ann", replaces=hold)
        await_expiry(client, hold)
        return item == "taken" and client.place(item, key="rival")

    for item in items:
        client.put_item(item, {"total": 1})
    calls = [checkout(it, ORDER | {"lines": [{"item": it}]} | ttl) for it, ttl in items.items()]
    with DuringPayment(shop, act) as proxy:
        edited, expired, taken = map(summary, shop.run(language, [proxy.url], calls))
    assert (edited, expired) == ("not-sold hold-released charge refund", "sold charge")
    assert taken == "not-sold sold-out charge refund"
    assert shop.figures() == {"held": 1, "sold": 0}


@pytest.mark.parametrize(
    ("script", "expected"),
    [
        (["lose-answer", "403 forbidden"], "pending outcome-unknown charge"),
        (["409 sold-out", "pass", "409 sold-out", "403 forbidden"], "pending forbidden charge"),
        (["404 not-found", "pass", "404 not-found"], "pending not-found charge"),
    ],
    ids=["lost confirm", "failed release", "lost hold"],
)
@each_implementation
def test_payment_is_kept_while_a_sale_is_possible(shop_node, language, script, expected):
    shop = Shop(shop_node, 1)
    check(shop, language, [(checkout("o", ORDER), expected)], script=["pass", *script])
    assert shop.client.checkout(ORDER, key="o", charge=lambda *_: True, refund=pytest.fail).hold


@pytest.fixture(scope="module")
def restored(binary, tmp_path_factory):
    """A node of several shards, restored with four paid orders. Its items are still paused."""
    folder = tmp_path_factory.mktemp("restored")
    http, peer = free_addresses(2)
    url = f"http://{http}"

    def holdfast(*words):
        subprocess.run([binary, *words, "--url", url], cwd=folder, check=True)

    settings = ("cluster.homes=item", f"http.listen={http}", f"peer.listen={peer}")
    with dev_node(binary, *(f"--set={setting}" for setting in settings)):
        shop = Shop([url], 9, tenant="default")
        place(shop.client, "held", ORDER)
        shop.client.place_order(**ORDER | BRIEF, key="expired")
        eventually(shop.figures, lambda figures: figures["held"] == 1)
        holdfast("backup", "--to", "backup")
    rows = [f"x,ann,{key},1,yes" for key in ("held", "expired", "lost")] + ["x,ann,unmarked,1,"]
    (folder / "paid.csv").write_text("\n".join(["item,buyer,key,quantity,as_order", *rows]))
    holdfast("restore", "backup", "--to=new", "--accept-loss", "--yes", "--sales=paid.csv")
    with serve(binary, http, peer, "node.data_dir=new", cwd=folder):
        assert shop.figures() == {"held": 0, "sold": 4}
        yield shop


@each_implementation
def test_paid_orders_stay_sold_after_a_restore(restored, language):
    cases = [(checkout(key, ORDER), "sold") for key in ("held", "lost", "unmarked")]
    cases.append((checkout("expired", ORDER | BRIEF), "sold"))
    cases.append((checkout(language, ORDER), "pending item-paused"))
    check(restored, language, cases)
    assert restored.client.record_order(**ORDER, key=language).hold.state == "sold"


@each_implementation
def test_several_shards_sell_an_order_also_late(restored, language):
    shop = Shop([f"http://{restored.node}"], 3)
    expire(shop, "late", ORDER)
    choice = ORDER | {"lines": [{"from": ["x", "y"]}]}
    cases = [
        (checkout("new", ORDER), "sold charge"),
        (checkout("late", ORDER, paid=True), "sold"),
        (checkout("choice", choice), "not-sold cluster-refused refund"),
    ]
    check(shop, language, cases)


def test_async_payments_are_awaited_and_a_failed_refund_is_repeated(shop_node):
    from holdfast.aio import AsyncClient

    shop, refunds = Shop(shop_node, 1), []

    async def refund(key):
        refunds.append(await asyncio.sleep(0, key))
        if len(refunds) == 1:
            raise ConnectionError

    options = {"key": "o", "charge": lambda *_: asyncio.sleep(0, False), "refund": refund}

    async def attempt():
        async with AsyncClient(shop_node, tenant=shop.tenant, timeout=60) as client:
            return await client.checkout(ORDER, **options)

    pytest.raises(TypeError, Client(shop_node).checkout, ORDER, **options)
    pytest.raises(ConnectionError, asyncio.run, attempt())
    assert (asyncio.run(attempt()).reason, refunds) == ("hold-released", ["o", "o"])
