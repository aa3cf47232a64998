"""Only Holdfast can refuse: the answer of a gateway decides no call of any client."""

import pytest
from proxy import Proxy
from test_after_sale import delta, each_implementation
from test_catalogue import call, run
from test_changes import buy
from test_clients import Shop
from test_orders import X
from test_seats import verdicts

ANSWERS = ["302 json", "404 json", "404 rfc", "404 alike", "404 path", "409 final", "200 json"]
STEPS = ["401", *(f"gateway {it}" for it in ANSWERS)]


@pytest.mark.parametrize("step", STEPS)
@each_implementation
def test_foreign_answer_decides_no_call(shop_node, language, step):
    # A gateway's JSON 404 once refused the repeat of a change that had sold its units.
    shop = Shop(shop_node, 9)
    order = shop.client.request("GET", f"/v1/holds/{buy(shop.client, X).hold.id}")
    purchase = {"buyer": "bob", "lines": [X]}
    expected = [
        (call("change", order["id"], key="c", lines=[X]), "unknown"),
        (call("ship", order), "unknown"),
        (call("confirm", order["id"], key="sell"), "unknown"),
        (call("place", "x", key="p", buyer="bob"), "unknown"),
        (call("adjust", "x", 1, key="in", reason="delivery"), "unknown"),
        (call("checkout", purchase, key="new", first_try=True), "pending"),
        (call("checkout", purchase, key="old", paid=True), "pending"),
        (call("get_hold", order["id"]), "error"),
        (call("orders_to_ship"), "error"),
        (call("delete_item", "none"), "error"),
        (call("events", follow="200" not in step), "error"),
    ]
    calls, outcomes = zip(*expected, strict=True)
    many = call("adjust_many", [delta("x", 1, "a"), delta("x", 1, "b")])
    *results, batch = run(shop, language, *calls, many, script=[step], read_script=[step])
    assert tuple(it["outcome"] for it in results) == outcomes, results
    assert not any(it.get("payments") for it in results)
    assert verdicts(batch) == ["unknown"] * 2


class WithoutBatches(Proxy):
    def forward(self, request):
        is_batch = request.path.endswith(":batch")
        return (413, b'{"status": 413}', {}) if is_batch else super().forward(request)


@each_implementation
def test_calls_of_a_rejected_batch_get_their_own_answers(shop_node, language):
    shop = Shop(shop_node, 19)
    many = call("adjust_many", [delta("x", 1, "a"), delta("none", 1, "b")])
    with WithoutBatches(shop.node, ["pass"]) as proxy:
        placed = shop.place_all(language, proxy, ["ann"] * 20)
        [adjusted] = shop.run(language, [proxy.url], [many])
    assert sorted(verdicts(placed)) == ["held"] * 19 + ["sold-out"]
    assert verdicts(adjusted) == ["adjusted", "not-found"]


@each_implementation
def test_call_without_a_key_outlasts_the_limit_of_a_gateway(shop_node, language):
    shop = Shop(shop_node, 1)
    run(shop, language, call("delete_item", "x"), script=["429", "pass"])
    assert shop.client.get_item("x") is None
