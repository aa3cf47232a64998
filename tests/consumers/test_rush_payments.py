"""Runs the program of docs/guides/rush.md on three nodes, with a plain and a spread item."""

import re
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from threading import Barrier
from typing import Any
from unittest.mock import Mock, patch
from uuid import uuid4

import pytest
from holdfast import Client, NotSold, Pending, Refused, Sold
from proxy import Proxy
from servers import DIRECT, wait_until
from shop_rig import Killed, failures_in
from test_rush import OUTPUT, PAGE
from test_walkthroughs import ROOT
from test_webshop import SETUP
from webshop import jobs, prices, selling

[RECIPE] = re.findall(r"(?ms)^```python\n(.*?)^```", (ROOT / PAGE).read_text())
LOSERS, GROUP = 200, 20
BRIEF = {"ttl_ms": 1000, "max_ttl_ms": 1000, "max_lifetime_ms": 1000}


class Shop:
    """The program of both pages, in a tenant of its own. A buyer's name is also their key."""

    def __init__(self, urls: list[str], buckets: int) -> None:
        self.urls, self.buckets, self.tenant = urls, buckets, uuid4().hex
        self.terms: dict[str, Any] = {"lines": [{"item": "hot", "quantity": 1}]}
        self.scope = "order=true"
        self.page: dict[str, Any] = {"print": Mock()}
        address = f'"{",".join(urls)}", tenant="{self.tenant}"'
        exec(SETUP.replace('"http://127.0.0.1:7101"', address) + RECIPE, self.page)
        assert [" ".join(self.page["print"].call_args.args)] == OUTPUT.findall(RECIPE)
        self.webshop, self.bank = self.page["shop"], self.page["provider"]
        self.bank.db.run("DELETE FROM payments")
        for table in ("purchases", "keys"):
            self.webshop.db.run(f"DELETE FROM {table}")
        prices.set_price(self.webshop, "hot", 100)
        self.client = self.webshop.client
        self.provider = self.webshop.provider = Mock(wraps=self.bank)

    def use_single_holds(self) -> None:
        self.terms, self.scope = {"item": "hot"}, "item=hot"
        # The recipe calls `place` in place of `place_order`.
        self.page["client"] = Mock(place_order=self.client.place)

    def offer(self, total: int, **rules: object) -> None:
        self.client.put_item("hot", {"total": total, "buckets": self.buckets, **rules})

    def click(self, buyer: str, button: str = "click") -> Any:
        terms = {"buyer": buyer} | self.terms
        if button == "begin":
            return selling.begin(self.webshop, buyer, terms)
        return self.page["click"](buyer, terms)

    def win(self, buyer: str) -> None:
        assert self.click(buyer).reason == "payment"

    def pay(self, buyer: str) -> None:
        self.bank.pay(buyer)

    def payments(self) -> dict[str, str]:
        """Returns the state of each payment after a run of the job."""
        jobs.settle(self.webshop)
        return dict(self.bank.db.rows("SELECT key, state FROM payments"))

    def wait_for(self, **units: int) -> None:
        path = "/v1/items/hot/audit"
        wait_until(str(units), lambda: units.items() <= self.client.request("GET", path).items())

    def costs(self) -> Counter[str]:
        rows = self.webshop.db.rows("SELECT key FROM purchases")
        costs = Counter(calls=len(self.provider.mock_calls), rows=len(rows))
        for url in self.urls:
            with DIRECT.open(f"{url}/metrics") as response:
                found = re.findall(rb"(?m)^holdfast_entries_total\S* (\d+)", response.read())
            costs["entries"] += sum(map(int, found))
        return costs

    def kept_keys(self, buyers: list[str]) -> int:
        paths = (f"/v1/receipts/{it}?{self.scope}&buyer={it}" for it in buyers)
        return sum(self.client.request("GET", path)["state"] != "not_found" for path in paths)

    @contextmanager
    def network(self, *script: str) -> Iterator[Proxy]:
        with (
            Proxy(self.urls[0].removeprefix("http://"), script) as proxy,
            Client(proxy.url, tenant=self.tenant) as client,
            patch.dict(self.page, client=client),
            patch.object(self.webshop, "client", client),
        ):
            yield proxy


@pytest.fixture(scope="module")
def urls(start_cluster: Callable[..., list[str]]) -> list[str]:
    # On a busy machine, a dry bucket would otherwise give up before its stock arrives.
    return start_cluster("stock.wait_ms_max=1500")


@pytest.fixture(params=[1, 4], ids=["plain", "spread"])
def shop(
    urls: list[str], request: pytest.FixtureRequest, caplog: pytest.LogCaptureFixture
) -> Iterator[Shop]:
    shop = Shop(urls, request.param)
    with shop.client, shop.page["folder"]:
        yield shop
    assert not failures_in(caplog)


@pytest.mark.parametrize("is_single", [False, True], ids=["orders", "holds"])
def test_losers_cost_no_entry_no_key_and_no_provider_call(shop: Shop, is_single: bool) -> None:
    if is_single:
        shop.use_single_holds()
    shop.offer(4)
    for n in range(4):
        shop.win(f"fan-{n}")

    def cost_of_group(button: str, result: type) -> Counter[str]:
        before, losers = shop.costs(), [uuid4().hex for _ in range(GROUP)]
        assert {type(shop.click(it, button)) for it in losers} == {result}
        return shop.costs() - before + Counter(keys=shop.kept_keys(losers))

    def is_group_free() -> bool:
        cost = cost_of_group("click", Refused)
        assert cost.keys() <= {"entries"}, cost
        return not cost

    # Even an idle shard writes an entry now and then. New buyers replace a group that meets one.
    for _ in range(LOSERS // GROUP):
        assert any(is_group_free() for _ in range(10))
    verdicts = cost_of_group("begin", NotSold)
    assert all(verdicts[it] >= GROUP for it in ("entries", "keys", "calls", "rows")), verdicts
    shop.pay("fan-0")
    assert isinstance(shop.click("fan-0"), Sold)


def test_crowd_of_double_clicks_pays_once_for_each_unit(shop: Shop) -> None:
    shop.offer(10, limit_per_buyer=1, buyer_required=True)
    together = Barrier(8, timeout=60)

    def click(n: int) -> object:
        together.wait()
        return shop.click(f"fan-{n // 2}")

    with patch.object(selling, "charge", wraps=selling.charge) as charge:
        with ThreadPoolExecutor(together.parties) as pool:
            list(pool.map(click, range(80)))
        winners = shop.payments()
    assert list(winners.values()) == ["open"] * 10
    assert len({call.args[2].id for call in charge.mock_calls}) == 10
    for buyer in winners:
        shop.pay(buyer)
    shop.provider.reset_mock()
    assert all(isinstance(shop.click(it), Sold) for it in [*winners, *winners])
    assert not shop.provider.charge.called and not shop.provider.refund.called
    shop.wait_for(sold=10, held=0)


def test_click_that_its_twin_overtakes_finds_the_sale(shop: Shop) -> None:
    shop.offer(2)
    with shop.network("stall", "pass") as proxy, ThreadPoolExecutor() as pool:
        slow = pool.submit(shop.click, "ann")
        assert proxy.stalled.acquire(timeout=60)
        shop.win("ann")
        shop.pay("ann")
        assert shop.payments() == {"ann": "paid"}
        proxy.resume.set()
        assert isinstance(slow.result(), Sold)
    shop.wait_for(sold=1, held=0)


def test_refused_key_wins_a_unit_that_comes_back(shop: Shop) -> None:
    shop.offer(1)
    shop.win("ann")
    assert isinstance(shop.click("bob"), Refused)
    shop.bank.decline("ann")
    assert shop.click("ann").reason == "declined"
    wait_until("Bob wins", lambda: isinstance(shop.click("bob"), Pending))
    shop.pay("bob")
    assert shop.payments() == {"ann": "cancelled", "bob": "paid"}
    shop.wait_for(sold=1)


def test_lost_answer_keeps_the_winner_and_ends_the_key_of_the_loser(shop: Shop) -> None:
    shop.offer(1)
    with shop.network("lose-answer", "pass"):
        shop.win("ann")
    with shop.network("lose-answer", "pass"):
        assert isinstance(shop.click("bob"), Refused)
    assert isinstance(shop.click("bob"), NotSold)
    assert shop.payments() == {"ann": "open"}


def test_job_finishes_a_click_without_any_answer(shop: Shop) -> None:
    shop.offer(2)
    with shop.network("gateway 404 json"):
        assert shop.click("ann").reason == "outcome-unknown"
    assert shop.payments() == {"ann": "open"}
    shop.wait_for(held=1)


@pytest.mark.parametrize("step", ["begin", "charge"])
def test_click_after_a_crash_finds_its_order(shop: Shop, step: str) -> None:
    shop.offer(1)
    with patch.object(selling, step, side_effect=Killed), pytest.raises(Killed):
        shop.click("ann")
    assert shop.payments() == ({} if step == "begin" else {"ann": "open"})
    shop.win("ann")


def test_order_that_was_never_stored_expires_unpaid_and_can_still_buy(shop: Shop) -> None:
    shop.offer(1, hold=BRIEF)
    with patch.object(selling, "begin", side_effect=Killed), pytest.raises(Killed):
        shop.click("ann")
    shop.wait_for(available=1)
    assert shop.payments() == {}
    shop.win("ann")


@pytest.mark.parametrize("is_taken", [False, True])
def test_payment_that_outlasts_its_hold_buys_or_is_refunded(shop: Shop, is_taken: bool) -> None:
    shop.offer(1, hold=BRIEF)
    shop.win("ann")
    shop.wait_for(available=1)
    if is_taken:
        shop.win("bob")
        shop.pay("bob")
        assert isinstance(shop.click("bob"), Sold)
    shop.pay("ann")
    assert isinstance(shop.click("ann"), NotSold if is_taken else Sold)
    assert shop.payments()["ann"] == ("cancelled" if is_taken else "paid")
    shop.wait_for(sold=1, held=0)


def test_buyer_who_has_paid_is_not_refused_by_a_rate_limit(shop: Shop) -> None:
    shop.offer(1)
    shop.win("ann")
    shop.pay("ann")
    with shop.network("429 too-many-requests 60 buyer"):
        assert isinstance(shop.click("ann"), Pending)
        assert isinstance(shop.click("bob"), Refused)
    assert shop.payments() == {"ann": "paid"}
    shop.wait_for(sold=1)
