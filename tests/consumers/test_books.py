"""Runs examples/orders briefly, and shows that its report can fail."""

import shutil
from pathlib import Path

import run_orders
from consumer import consume_page
from holdfast import Client, Done, Held
from servers import cluster, free_addresses, run, serve, wait_until


def test_orders_survive_kills_and_an_expired_cursor(binary: Path, tmp_path: Path) -> None:
    with (
        run_orders.database() as (db, env),
        cluster(tmp_path, str(binary), run_orders.FEW_EVENTS, shards=2) as nodes,
    ):
        assert not run_orders.run_drill(db, env, nodes, kills=5)
        assert any(db.execute("SELECT 1 FROM feed WHERE snapshots >= 2"))
        db.execute("UPDATE orders SET state = 'held' WHERE hold = (SELECT min(hold) FROM orders)")
        assert len(run_orders.compare(db, Client(nodes.urls))) == 1


def test_table_follows_a_changed_order(shop_node: list[str]) -> None:
    with run_orders.database() as (db, _), Client(shop_node, tenant="table", timeout=60) as client:
        for item in "lamp", "desk":
            client.put_item(item, {"total": 9})
        consume_page(db, client)
        lamps = [{"item": "lamp", "quantity": 2}]
        placed = client.place_order(lamps, key="o7", buyer="ann", reference="o7")
        assert isinstance(placed, Held)
        client.confirm(placed.hold.id, key="pay")
        client.change(placed.hold.id, key="swap", returns=lamps, lines=[{"item": "desk"}])

        def has_change() -> bool:
            consume_page(db, client)
            return any(db.execute("SELECT 1 FROM orders WHERE item = 'desk'"))

        wait_until("the table has the new line", has_change)
        rows = list(db.execute("SELECT item, state, sold, reference FROM orders ORDER BY item"))
        assert rows == [("desk", "sold", 1, "o7"), ("lamp", "returned", 0, "o7")]


def test_sale_lost_in_a_recovery_is_listed_as_unsettled(binary: Path, tmp_path: Path) -> None:
    def sell(client: Client, order: str) -> str:
        placed = client.place("lamp", key=order, reference=order)
        assert isinstance(placed, Held)
        assert isinstance(client.confirm(placed.hold.id, key="confirm"), Done)
        return placed.hold.id

    with run_orders.database() as (db, _):
        with cluster(tmp_path, str(binary), shards=1) as nodes:
            client = Client(nodes.urls, timeout=60)
            client.request("PUT", "/v1/items/lamp", {"total": 9}, key="create")
            # Without node 2, node 0 must store each entry.
            nodes.nodes[2].kill()
            kept = sell(client, "kept")
            nodes.nodes[0].kill()
            shutil.copytree(f"{nodes.folder}/n0", tmp_path / "old")
            nodes.nodes[0].start()
            sell(client, "lost")
            client.return_units(kept, key="return")
            consume_page(db, client)
        http, peer = free_addresses(2)
        flags = "--to=new", "--accept-loss", "--no-sales", "--yes"
        run(binary, "recover", "old", *flags, cwd=tmp_path)
        with serve(binary, http, peer, "node.data_dir=new", cwd=tmp_path):
            consume_page(db, Client(f"http://{http}", timeout=60))
        assert list(db.execute("SELECT reference FROM unsettled")) == [("lost",)]
        assert list(db.execute("SELECT state FROM orders WHERE hold = %s", [kept])) == [("sold",)]
