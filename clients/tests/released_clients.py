"""The last release's checkouts get one verdict from today's node, days later and after a restore.

`make test-released` runs this file with the drivers of that release.
"""

import pytest
from ageing import DAY, AgeingNode
from test_catalogue import call, run
from test_checkout import ORDER, check, checkout, place
from test_clients import Shop
from test_stock import eventually

NONE = {"buyer": "ann", "lines": [{"item": "none"}]}


def late_callbacks(urls, language, founding):
    """Yields after each phase: day 1, day 2, and the time after a restore."""
    shop = Shop(urls, 9)
    client = shop.client
    Shop(urls, 0, "none", shop.tenant)
    cases = [
        (checkout("declined", ORDER, charge=False), "not-sold declined charge refund"),
        (checkout("refused", NONE, paid=True), "not-sold sold-out refund"),
    ]
    check(shop, language, cases)
    client.adjust("none", 1, key="in", reason="delivery")
    abandoned = place(client, "abandoned", ORDER)
    has_edits = founding == "--shop"
    basket = ORDER | ({"replaces": place(client, "first", ORDER).id} if has_edits else {})
    lines = abandoned.lines + place(client, "basket", basket).lines
    yield
    eventually(lambda: [client.get_hold(line.id) for line in lines], lambda found: not any(found))
    cases = [
        (checkout("declined", ORDER, paid=True), "not-sold hold-released refund"),
        (checkout("refused", NONE, paid=True), "not-sold key-voided refund"),
        (checkout("basket", basket, paid=True), "sold"),
    ]
    check(shop, language, cases)
    shown = run(shop, language, call("get_hold", abandoned.id))
    assert (shown["state"], shown.get("lines") or []) == ("expired", [])
    place(client, "held", ORDER)
    yield
    undecided = [checkout(key, ORDER, paid=True) for key in ("held", "abandoned", "lost")]
    unpaid = checkout("abandoned", ORDER)
    check(shop, language, cases + [(it, "pending item-paused") for it in [*undecided, unpaid]])
    client.resume_item("x")
    check(shop, language, cases + [(it, "sold") for it in undecided])
    yield


@pytest.mark.parametrize("founding", ["--shop", "--homes=item"])
def test_released_checkouts_get_one_verdict(binary, tmp_path, founding):
    with AgeingNode(binary, tmp_path) as node:
        node.found(founding)
        shops = [late_callbacks(node.urls, it, founding) for it in ("python", "typescript", "rust")]
        phases = zip(*shops, strict=True)
        next(phases)
        node.restart_at(2 * DAY)
        next(phases)
        assert node.run("backup", "--to", "backup") == 0
        node.close()
        flags = "--to=new", "--accept-loss", "--no-sales", "--yes"
        assert node.run("restore", "backup", *flags) in (0, 4)
        node.serve("new")
        next(phases)
