"""Items, adjustments, sections, lists and events with every client, against three real nodes."""

import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest
from holdfast import Client
from proxy import Proxy
from test_clients import DRIVERS, Shop
from test_stock import eventually

ODD = "é +&=/x?#%2F"
# One more than the longest page of a list.
MANY = 1_001
pytestmark = pytest.mark.parametrize("language", DRIVERS)


def call(name, target=None, *value, **options):
    given = {"value": value[0]} if value else {}
    return {"call": name, "target": target, "options": options} | given


def run(shop, language, *calls, script=("pass",), read_script=("pass",), timeout_ms=60_000):
    """Makes the calls at once. Returns the only result, or the list of several."""
    with Proxy(shop.node, script, read_script=read_script) as proxy:
        results = shop.run(language, [proxy.url], calls, timeout_ms)
    return results if len(calls) > 1 else results[0]


def error(reason):
    return {"outcome": "error", "reason": reason}


def has(result, expected):
    """Returns whether the result has everything that is expected, at any depth."""
    if isinstance(expected, dict):
        return isinstance(result, dict) and all(has(result.get(k), v) for k, v in expected.items())
    if isinstance(expected, list):
        return len(result or []) == len(expected) and all(map(has, result or [], expected))
    return result == expected


def total(shop):
    return shop.client.availability(shop.item, linearizable=True)["total"]


def in_parallel(work, count):
    with ThreadPoolExecutor(32) as pool:
        list(pool.map(work, range(count)))


def now(shop):
    return shop.client.request("GET", "/v1/events?after=now")["next"]


def await_events(shop, after, kind, count):
    """Waits until the node behind the proxy has the events."""
    path = f"/v1/events?after={after}&type={kind}&limit=10000"
    with Proxy(shop.node, ["pass"]) as proxy:
        client = Client(proxy.url, tenant=shop.tenant)
        eventually(lambda: client.request("GET", path), lambda it: len(it["events"]) == count)


def test_item_is_created_changed_paused_closed_and_deleted(nodes, language):
    shop = Shop(nodes, 1)
    rules = {"total": 5, "limit_per_buyer": 2, "buyer_required": True, "metadata": {"a": "é"}}
    rules |= {"hold": {"ttl_ms": 5_000}, "waiting": {"max": 7}}
    made = run(shop, language, call("put_item", ODD, rules))
    assert has(made, rules | {"item": ODD, "state": "open"}), made
    assert run(shop, language, call("get_item", ODD)) == made
    change = call("put_item", ODD, {"limit_per_buyer": 3}, if_match=made["revision"])
    changed = run(shop, language, change)
    assert has(changed, {"total": 5, "limit_per_buyer": 3, "waiting": None}), changed
    late = call("put_item", ODD, {"limit_per_buyer": 4}, if_match=made["revision"])
    assert run(shop, language, late) == error("revision-mismatch")
    for verb, state in [("pause", "paused"), ("resume", "open"), ("close", "closed")]:
        assert run(shop, language, call(f"{verb}_item", ODD))["state"] == state
    assert run(shop, language, call("delete_item", ODD)) is None
    gone = run(shop, language, *(call(f"{it}_item", ODD) for it in ("get", "pause", "delete")))
    assert gone == [None, error("not-found"), error("not-found")]


def test_definition_can_have_parts_regions_and_a_draw(nodes, language):
    shop = Shop(nodes, 1)
    definitions = {
        "bundle": {"total": 9, "includes": [{"item": "x", "quantity": 2}]},
        "spread": {"total": 9, "regions": {"eu": {"quota": 4, "floor": 1}, "us": {"quota": 5}}},
        "drawn": {
            "total": 9,
            "limit_per_buyer": 1,
            "sale": {"opens_at": "2099-01-01T00:00:00.000Z"},
            "draw": {"source": "round 7"},
        },
    }
    items = run(shop, language, *(call("put_item", *each) for each in definitions.items()))
    assert has(items, list(definitions.values())), items
    more = call("adjust", "spread", 2, key="more", reason="delivery", region="eu")
    assert run(shop, language, more)["total"] == 11
    assert shop.client.get_item("spread").regions["eu"]["quota"] == 6


def test_deletion_whose_answer_was_lost_is_never_reported_as_refused(nodes, language):
    shop = Shop(nodes, 1)
    result = run(shop, language, call("delete_item", "x"), script=["lose-answer", "pass"])
    assert result in (None, error("outcome-unknown"))
    assert shop.client.get_item("x") is None


def test_only_the_clusters_own_404_means_that_there_is_none(nodes, language):
    shop, stranger = Shop(nodes, 1, ODD), Shop(nodes, 1)
    hold = shop.client.place(ODD, key="k", buyer="ann").hold
    reads = call("get_hold", hold.id), call("get_item", ODD)
    expected = [{"id": hold.id, "item": ODD, "state": "held", "buyer": "ann"}, {"total": 1}]
    assert has(run(shop, language, *reads, read_script=["break", "cut", "pass"]), expected)
    assert run(stranger, language, *reads) == [None, None]
    assert has(run(shop, language, *reads, read_script=["404"]), [{"outcome": "error"}] * 2)


@pytest.mark.parametrize("verb", ["adjust", "set_total"])
def test_adjustment_whose_answer_was_lost_counts_once(nodes, language, verb):
    shop = Shop(nodes, 5, ODD)
    options = {"key": "k", "reason": "delivery"}
    if verb == "set_total":
        options["revision"] = shop.client.get_item(ODD).revision
    change = call(verb, ODD, 3 if verb == "adjust" else 8, **options)
    result = run(shop, language, change, script=["lose-answer", "pass"])
    expected = {"outcome": "adjusted", "item": ODD, "total": 8, "replayed": True}
    assert has(result, expected | {"revision": shop.client.get_item(ODD).revision}), result
    listed = {"delta": 3} if verb == "adjust" else {"set_total": 8}
    assert has(
        run(shop, language, call("list_adjustments", ODD)), [listed | {"reason": "delivery"}]
    )
    assert total(shop) == 8


def test_refused_adjustment_is_unknown_while_an_earlier_attempt_may_arrive(nodes, language):
    shop = Shop(nodes, 2)
    shop.client.place("x", 2, key="all")
    lower = call("adjust", "x", -1, key="k", reason="damaged")
    assert has(run(shop, language, lower), {"outcome": "refused", "reason": "stock-committed"})
    unknown = {"outcome": "unknown", "key": "k"}
    assert has(run(shop, language, lower, script=["break", "pass", "403 forbidden"]), unknown)
    again = call("adjust", "x", -1, key="k", reason="damaged", again=True)
    assert has(run(shop, language, again), {"outcome": "refused", "problem": {"final": True}})
    assert total(shop) == 2


def test_total_is_set_only_at_the_revision_that_was_read(nodes, language):
    shop = Shop(nodes, 2)
    revision = shop.client.get_item("x").revision
    first = run(shop, language, call("set_total", "x", 0, revision=revision, key="a"))
    assert has(first, {"outcome": "adjusted", "total": 0, "replayed": False}), first
    late = call("set_total", "x", 9, revision=revision, key="b")
    late = run(shop, language, late, script=["break", "pass"])
    assert has(late, {"outcome": "refused", "reason": "revision-mismatch"}), late
    assert total(shop) == 0


def test_units_have_the_names_of_their_sections_and_the_states_of_the_map(nodes, language):
    shop = Shop(nodes, 0, ODD)
    rows = [
        {"row": "A", "numbers": [5, 1], "step": 2},
        {"row": "A", "numbers": [2, 4], "step": 2},
        {"row": "W", "names": ["left", "é"], "category": "wheelchair"},
    ]
    plan = [
        {"section": "é /?", "category": "gold", "rows": rows, "blocked": ["A.4"]},
        {"section": "box", "rows": [{"numbers": [1, 2]}]},
    ]
    stored = [run(shop, language, call("put_section", ODD, section)) for section in plan]
    assert has(stored, [plan[0] | {"units": 7}, plan[1] | {"units": 2}]), stored
    eventually(lambda: run(shop, language, call("sections", ODD)), lambda it: it == stored)
    shop.client.place(ODD, key="a", units=["é /?.A.3", "box.2"])
    shop.client.confirm(shop.client.place(ODD, key="b", units=["é /?.W.é"]).hold.id, key="pay")
    places = {"A.5": "free", "A.3": "held", "A.1": "free", "A.2": "free", "A.4": "blocked"}
    places |= {"W.left": "free", "W.é": "sold"}
    expected = {f"é /?.{place}": state for place, state in places.items()}
    expected |= {"box.1": "free", "box.2": "held"}
    eventually(lambda: run(shop, language, call("units", ODD)), lambda it: it == expected)
    assert run(shop, language, call("units", "none")) == error("not-found")


@pytest.fixture(scope="module")
def big_shop(nodes):
    """A tenant with more items, holds, adjustments and events than a page has."""
    shop = Shop(nodes, MANY + 2, ODD)
    shop.start = now(shop)
    shop.place_many(MANY)
    shop.sold = shop.client.place(ODD, key="sold", buyer=ODD).hold.id
    shop.client.confirm(shop.sold, key="pay")

    def add(n):
        shop.client.request("PUT", f"/v1/items/a%26{n:04}", {"total": n}, key="create")
        shop.client.adjust(ODD, n + 1, key=f"more-{n}", reason="delivery")

    in_parallel(add, MANY)
    await_events(shop, shop.start, "hold", MANY + 2)
    return shop


def test_lists_go_on_beyond_the_first_page(big_shop, language):
    calls = [call("list_items"), call("list_stock"), call("list_stock", prefix="a&")]
    calls += [call("list_holds", ODD), call("list_adjustments", ODD)]
    items, stock, some, holds, adjustments = eventually(
        lambda: run(big_shop, language, *calls),
        lambda lists: all(len(each) > MANY for each in lists[:2]) and len(lists[2]) >= MANY,
    )
    names = [f"a&{n:04}" for n in range(MANY)]
    assert [it["item"] for it in items] == [it["item"] for it in stock] == [*names, ODD]
    assert [it["available"] for it in some] == list(range(MANY))
    assert len({it["id"] for it in holds}) == len(holds) == MANY + 1
    assert sorted(it["delta"] for it in adjustments) == list(range(1, MANY + 1))


def test_lists_filter_and_report_a_missing_item(big_shop, language):
    filters = [{"state": "sold"}, {"buyer": ODD}, {"state": "held", "buyer": ODD}]
    results = run(big_shop, language, *(call("list_holds", ODD, **each) for each in filters))
    assert has(results, [[{"id": big_shop.sold}], [{"id": big_shop.sold}], []]), results
    missing = run(big_shop, language, call("list_holds", "none"), call("list_adjustments", "none"))
    assert missing == [error("not-found")] * 2


def test_events_go_on_beyond_the_first_page_and_end_at_the_newest(big_shop, language):
    read = call("events", after=big_shop.start, item=ODD, types=["hold"], follow=False)
    events = run(big_shop, language, read)["events"]
    assert len({it["id"] for it in events}) == len(events) == MANY + 2
    hold = {"id": big_shop.sold, "state": "sold", "buyer": ODD}
    last = events[-1]
    assert has(last, {"type": "hold.confirmed", "subject": ODD, "hold": hold, "data": hold}), last
    assert (last["revision"], last["step"]) == (last["data"]["revision"], last["data"]["step"])
    assert last["time"].endswith("Z")


def test_cursor_from_the_middle_of_a_page_skips_nothing(nodes, language):
    shop = Shop(nodes, 5)
    start = now(shop)
    shop.place_many(5)
    await_events(shop, start, "hold", 5)

    def read(after, **options):
        result = run(shop, language, call("events", after=after, types=["hold"], **options))
        return [it["id"] for it in result["events"]], result["cursor"]

    first, middle = read(start, take=2)
    whole, end = read(middle, take=5)
    assert (first, len(set(whole))) == (whole[:2], 5)
    assert read(end, follow=False)[0] == []


def test_cursor_advances_while_a_filter_is_quiet(nodes, language):
    shop = Shop(nodes, 1)
    start = run(shop, language, call("events", after="now", follow=False))["cursor"]
    shop.client.place("x", key="k")
    await_events(shop, start, "hold", 1)
    quiet = call("events", after=start, types=["hold.shipped", "item.deleted"], follow=False)
    quiet = run(shop, language, quiet)
    assert quiet["events"] == []
    rest = run(shop, language, call("events", after=quiet["cursor"], follow=False))
    assert rest["events"] == []


def test_events_without_a_cursor_begin_with_the_oldest(nodes, language):
    shop = Shop(nodes, 3)
    [event] = run(shop, language, call("events", types=["item"], take=1))["events"]
    expected = {"type": "item.changed", "hold": None, "data": {"definition": {"total": 3}}}
    assert has(event, expected), event


def test_following_outlasts_broken_answers_and_its_timeout(nodes, language):
    shop = Shop(nodes, 1)
    start = now(shop)
    hold = shop.client.place("x", key="k").hold
    faults = ["break", "cut", "200", "502", "503 overloaded", "429 too-many-requests 1 tenant"]
    follow = call("events", after=start, types=["hold"], take=1)
    result = run(shop, language, follow, read_script=[*faults, "pass"], timeout_ms=900)
    assert has(result["events"], [{"hold": {"id": hold.id}}]), result


def test_following_outlasts_the_loss_of_its_node(start_cluster, processes, language):
    urls = start_cluster()
    shop = Shop(urls, 2)
    follow = call("events", after=now(shop), types=["hold"], take=2)
    holds = [shop.client.place("x", key="before").hold.id]
    with ExitStack() as stack, ThreadPoolExecutor(1) as pool:
        for url in urls:
            stack.callback(processes[url].kill)
        proxies = [stack.enter_context(Proxy(it.removeprefix("http://"), [])) for it in urls]
        following = pool.submit(shop.run, language, [it.url for it in proxies], [follow])
        deadline = time.monotonic() + 60
        while not (asked := [at for at, it in enumerate(proxies) if len(it.reads) > 1]):
            assert time.monotonic() < deadline and not following.done()
            time.sleep(0.01)
        processes[urls[asked[0]]].kill()
        holds.append(shop.client.place("x", key="after").hold.id)
        [result] = following.result()
    assert [it["hold"]["id"] for it in result["events"]] == holds


@pytest.mark.parametrize("follow", [True, False])
def test_refused_cursor_ends_the_events_with_an_error(nodes, language, follow):
    shop = Shop(nodes, 1)
    version, cluster, positions = now(shop).split(".", 2)
    foreign = f"{version}.{int(cluster, 16) ^ 1:08x}.{positions}"
    reads = [call("events", after=after, follow=follow) for after in (foreign, "a&b")]
    assert run(shop, language, *reads) == [error("cursor-expired"), error("malformed")]
    old = call("events", after=now(shop), follow=follow)
    assert run(shop, language, old, read_script=["410 cursor-expired"]) == error("cursor-expired")
