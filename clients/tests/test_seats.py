"""Seats and carts with the three clients, against three real nodes."""

import pytest
from proxy import Proxy
from test_clients import DRIVERS, Shop, assert_documented

ROWS = [{"row": "1", "numbers": [1, 20]}, {"row": "2", "numbers": [1, 6], "category": "box"}]
PARKING = [{"item": "parking", "quantity": 1}]
pytestmark = pytest.mark.parametrize("language", DRIVERS)


@pytest.fixture
def shop(nodes):
    hall = Shop(nodes, 0)
    hall.client.request("PUT", f"{hall.path}/sections/a", {"rows": ROWS}, key="plan")
    Shop(nodes, 3, "parking", hall.tenant)
    return hall


def call(verb, target, key, **options):
    buyer = {"buyer": key} if verb == "place" else {}
    return {"call": verb, "target": target, "options": {"key": key} | buyer | options}


def run(shop, language, *calls, script=("pass",), reads_pass=True):
    with Proxy(shop.node, script, read_script=["pass" if reads_pass else "403"]) as proxy:
        results = shop.run(language, [proxy.url], calls)
    for request in proxy.requests:
        assert_documented(request)
    return results


def test_named_seats_are_held_once_and_sold_and_returned_in_part(shop, language):
    seats = ["a.1.1", "a.1.2", "a.1.3"]
    [held] = run(shop, language, call("place", "x", "ann", units=seats))
    [taken] = run(shop, language, call("place", "x", "bob", units=["a.1.3", "a.1.4"]))
    assert (taken["reason"], taken["problem"]["units"]) == ("units-taken", ["a.1.3"])
    hold = held["hold"]["id"]
    [nothing] = run(shop, language, call("confirm", hold, "none", units=[]))
    assert nothing["reason"] == "validation"
    [sold] = run(shop, language, call("confirm", hold, "pay", units=seats[1:]))
    [kept] = run(shop, language, call("return", hold, "back", units=["a.1.2"]))
    assert [each["hold"]["units"] for each in (held, sold, kept)] == [seats, seats[1:], seats[2:]]


@pytest.mark.parametrize("after", [["pass"], ["409 sold-out", "pass"]], ids=["retry", "void"])
def test_cart_whose_answer_was_lost_keeps_its_seats_and_lines(shop, language, after):
    cart = call("place", "x", "ann", quantity=2, category="box", adjacent=True, lines=PARKING)
    [held] = run(shop, language, cart, script=["lose-answer", *after])
    assert held["replayed"]
    assert held["hold"]["units"] == ["a.2.3", "a.2.4"]
    [line] = held["hold"]["lines"]
    assert shop.client.request("GET", f"/v1/holds/{line['id']}")["cart"] == held["hold"]["id"]
    assert shop.figures()["held"] == 2


def test_simultaneous_carts_stay_out_of_batches(shop, language):
    seats = [call("place", "x", f"s{n}", units=[f"a.1.{n}"]) for n in range(1, 15)]
    carts = [call("place", "x", f"c{n}", category="box", lines=PARKING) for n in range(5)]
    results = run(shop, language, *seats, *carts)
    assert [each["hold"]["units"] for each in results[:14]] == [[f"a.1.{n}"] for n in range(1, 15)]
    assert [each["reason"] for each in results[14:] if "reason" in each] == ["sold-out"] * 2
    assert shop.figures()["held"] == 17


def test_cart_reports_the_problem_of_its_line(shop, language):
    shop.client.request("POST", "/v1/items/parking/pause", key="pause")
    [refused] = run(shop, language, call("place", "x", "ann", category="box", lines=PARKING))
    assert (refused["reason"], refused["problem"]["item"]) == ("item-paused", "parking")
    assert shop.figures()["held"] == 0


def test_cart_released_after_an_unanswered_attempt_reports_its_line(shop, language):
    # Each line fits alone, so the cart is placed before one of them is refused.
    cart = call("place", "x", "ann", category="box", lines=PARKING * 4)
    [refused] = run(shop, language, cart, script=["break", "pass"])
    assert (refused["reason"], refused["problem"]["retry_same_key"]) == ("sold-out", False)
    assert shop.figures()["held"] == 0


def test_line_without_a_quantity_takes_one_unit(shop, language):
    cart = call("place", "x", "ann", category="box", lines=[{"item": "parking"}])
    [held] = run(shop, language, cart)
    assert [line["quantity"] for line in held["hold"]["lines"]] == [1]


def sell_and_return(shop, lines):
    """Returns the calls that repeat the placement and the confirm of a returned hold."""
    hold = shop.client.place("x", key="ann", buyer="ann", category="box", lines=lines).hold
    shop.client.confirm(hold.id, key="pay")
    assert shop.client.return_units(hold.id, key="back").hold.state == "returned"
    return call("place", "x", "ann", category="box", lines=lines), call("confirm", hold.id, "pay")


def verdicts(results):
    return [each.get("reason", each["outcome"]) for each in results]


@pytest.mark.parametrize("step", ["pass", "as-released"])
def test_returned_cart_is_paid_until_its_last_line_is_returned(shop, language, step):
    place, confirm = sell_and_return(shop, PARKING)
    results = run(shop, language, place, confirm, script=[step])
    assert verdicts(results) == ["hold-confirmed", "done"]
    assert (results[1]["hold"]["state"], results[1]["hold"]["line_count"]) == ("returned", 1)
    late = [call(verb, confirm["target"], verb) for verb in ("extend", "release", "return")]
    assert verdicts(run(shop, language, *late)) == ["hold-confirmed"] * 3
    [found] = run(shop, language, place, script=["break", "409 sold-out", "pass"])
    [line] = found["hold"]["lines"]
    assert (found["outcome"], line["state"]) == ("held", "sold")
    shop.client.return_units(line["id"], key="back")
    assert verdicts(run(shop, language, place, confirm, script=[step])) == ["hold-released"] * 2


def test_returned_cart_that_cannot_be_read_is_never_released(shop, language):
    calls = sell_and_return(shop, PARKING)
    results = run(shop, language, *calls, script=["as-released"], reads_pass=False)
    assert verdicts(results) == ["hold-confirmed", "unknown"]


def test_returned_hold_without_lines_is_not_sold(shop, language):
    results = run(shop, language, *sell_and_return(shop, []))
    assert [each["reason"] for each in results] == ["hold-released"] * 2
