"""A SQLite database that threads and processes can share."""

import json
import sqlite3
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

# The longest wait for the transaction of another process.
BUSY_SECONDS = 60

# A query returns the decoded value of a column whose type is `JSON`.
sqlite3.register_converter("JSON", json.loads)


class Database:
    """Outside of `transaction`, each statement is one durable transaction."""

    def __init__(self, path: Path, schema: str) -> None:
        self._lock = threading.RLock()
        self._connection = sqlite3.connect(
            path,
            timeout=BUSY_SECONDS,
            detect_types=sqlite3.PARSE_DECLTYPES,
            isolation_level=None,
            check_same_thread=False,
        )
        self._connection.row_factory = sqlite3.Row
        self.run("PRAGMA journal_mode = WAL")
        # A request that a power cut forgets could leave its buyer charged.
        self.run("PRAGMA synchronous = FULL")
        self.run("PRAGMA foreign_keys = ON")
        self._connection.executescript(f"BEGIN IMMEDIATE; {schema}; COMMIT")

    def run(self, statement: str, *values: object) -> None:
        self.rows(statement, *values)

    def rows(self, query: str, *values: object) -> list[sqlite3.Row]:
        with self._lock:
            return self._connection.execute(query, values).fetchall()

    def row(self, query: str, *values: object) -> sqlite3.Row | None:
        rows = self.rows(query, *values)
        return rows[0] if rows else None

    def column(self, query: str, *values: object) -> list[Any]:
        return [row[0] for row in self.rows(query, *values)]

    @contextmanager
    def transaction(self) -> Iterator[None]:
        """Commits all statements of the block, or none. An inner block joins the outer one.

        Other writers wait meanwhile, so call neither Holdfast nor the provider in the block.
        """
        with self._lock:
            if self._connection.in_transaction:
                yield
                return
            self.run("BEGIN IMMEDIATE")
            try:
                yield
                self.run("COMMIT")
            finally:
                self._connection.rollback()

    def close(self) -> None:
        self._connection.close()
