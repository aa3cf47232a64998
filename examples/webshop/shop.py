"""The shop's three connections. The shop keeps nothing else in memory."""

import json
import re
from pathlib import Path

from holdfast import Client

from .database import Database
from .provider import Provider

SCHEMA = Path(__file__).with_name("schema.sql").read_text()
# Holdfast allows 128 characters, and the shop derives further keys by adding to a caller's key.
# Holdfast ignores quotes around a key, so two keys of the shop could name one order.
KEY = re.compile(r"[!#-~]{1,100}")


class Postponed(Exception):
    """The work cannot go on yet. The next run of the jobs tries again."""


class NeedsStaff(Exception):
    """The shop refuses the work, because it could lose money by it."""


class Shop:
    """Threads may share a shop, and several processes may open the same database."""

    def __init__(self, client: Client, provider: Provider, path: Path) -> None:
        # This raises on a cluster that cannot list the orders to ship, before any buyer has paid.
        client.request("GET", "/v1/orders?unshipped=true&limit=1")
        self.client = client
        self.provider = provider
        self.db = Database(path, SCHEMA)

    def claim_key(self, key: str, request: object) -> bool:
        """Returns whether the key is new. Call it in the transaction that stores the request.

        Raises `ValueError` if the key belongs to another request, whose payment it would get.
        """
        if not KEY.fullmatch(key):
            raise ValueError(f"a key has 1 to 100 ASCII characters, no space or quote: {key!r}")
        text = json.dumps(request, sort_keys=True)
        known = self.db.row("SELECT request FROM keys WHERE key = ?", key)
        if known is None:
            self.db.run("INSERT INTO keys VALUES (?, ?)", key, text)
            return True
        if known["request"] != text:
            raise ValueError(f"the key {key!r} belongs to another request: make a new key")
        return False

    def tell_staff(self, subject: str, text: str, kind: str = "check") -> None:
        """Adds a row to the table `notes`, unless it is there."""
        self.db.run("INSERT OR IGNORE INTO notes VALUES (?, ?, ?)", kind, subject, text)
