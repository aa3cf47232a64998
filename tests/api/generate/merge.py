"""Joins rustdoc's JSON of several crates, so that a re-export leads to the item itself.

rustdoc describes one crate at a time, numbers its items from 0, and knows only the path of a
foreign item. A public path may also lead into a hidden module, so the documents include hidden
items. The joined document keeps them, but no module or type lists them any more.
"""

from collections.abc import Callable
from typing import Any

from rustdoc import Json

# The members whose numbers, alone or in a list, are the ids of items.
IDS = {"id", "items", "impls", "implementations", "fields", "variants", "tuple"}


def merged(documents: dict[str, Json], offered: tuple[str, ...]) -> Json:
    """Returns one document for these crates, by name. Its `roots` has those of `offered`."""
    numbers: dict[object, int] = {}
    index: Json = {}
    paths: Json = {}
    roots = {}
    for name, document in documents.items():

        def new(old: int, name: str = name, document: Json = document) -> int:
            summary = document["paths"].get(str(old))
            is_ours = summary is not None and summary["path"][0] in documents
            key = (summary["kind"], *summary["path"]) if is_ours else (name, old)
            return numbers.setdefault(key, len(numbers))

        if name in offered:
            roots[name] = new(document["root"])
        for old, item in document["index"].items():
            number = str(new(int(old)))
            if item["crate_id"] == 0 or number not in index:
                index[number] = renumbered(item, new)
        for old, summary in document["paths"].items():
            is_ours = summary["path"][0] in documents
            paths[str(new(int(old)))] = summary | {"crate_id": 0} if is_ours else summary
    hidden = {item["id"] for item in index.values() if {"other": "#[doc(hidden)]"} in item["attrs"]}
    for item in index.values():
        unlist(item["inner"], hidden)
    first = next(iter(documents.values()))
    return first | {"roots": roots, "index": index, "paths": paths}


def renumbered(value: Any, new: Callable[[int], int], member: str = "") -> Any:
    """Returns a copy of `value` with new ids."""
    if isinstance(value, dict):
        return {name: renumbered(inner, new, name) for name, inner in value.items()}
    if isinstance(value, list):
        return [renumbered(inner, new, member) for inner in value]
    return new(value) if member in IDS and isinstance(value, int) else value


def unlist(described: Json, hidden: set[int]) -> None:
    """Removes the hidden items from an item's lists, as rustdoc does by default."""
    for member, value in list(described.items()):
        if isinstance(value, dict):
            unlist(value, hidden)
        elif member in IDS and isinstance(value, list):
            gone = [one for one in value if isinstance(one, int) and one in hidden]
            if member == "tuple":
                described[member] = [None if one in gone else one for one in value]
            elif gone:
                described[member] = [one for one in value if one not in gone]
                described[f"has_stripped_{member}"] = True
