"""A crate as rustdoc's JSON describes it, and the Rust source of its types and bounds."""

from collections.abc import Iterator
from typing import Any

Json = dict[str, Any]

FORMAT_VERSION = 57
"""The version of the JSON that Rust 1.95 writes."""

PRELUDE = {
    *("AsRef", "Box", "Clone", "Copy", "Default", "Eq", "Fn", "FnMut", "FnOnce", "From", "Future"),
    *("Into", "IntoIterator", "Iterator", "Option", "Ord", "PartialEq", "PartialOrd", "Send"),
    *("Sized", "String", "Sync", "Unpin", "Vec"),
}
FACADES = {"alloc": "std", "core": "std", "futures_core": "futures_util", "serde_core": "serde"}
# rustdoc names the module that defines a foreign type, which is often private.
PUBLIC_MODULES = {
    "axum::routing": "axum",
    "bincode::error": "bincode",
    "bytes::bytes": "bytes",
    "http::header::map": "http",
    "openraft_rt::async_runtime": "openraft_rt",
    "parking_lot::rwlock": "parking_lot",
    "socket2::socket": "socket2",
    "std::collections::btree::map": "std::collections",
    "std::collections::btree::set": "std::collections",
    "std::io::error": "std::io",
    "std::net::socket_addr": "std::net",
    "std::net::tcp": "std::net",
    "std::ops::range": "std::ops",
    "std::panic::unwind_safe": "std::panic",
    "std::str::traits": "std::str",
    "tokio::sync::mutex": "tokio::sync",
}


class UnnamedError(Exception):
    """A type has no public path, so no program can write it down."""


def variant(tagged: Json | str) -> tuple[str, Any]:
    """Splits one of rustdoc's tagged enums into its tag and its content."""
    return (tagged, None) if isinstance(tagged, str) else next(iter(tagged.items()))


class Crate:
    """The public items of the libraries, each with all its paths."""

    def __init__(self, document: Json) -> None:
        if document["format_version"] != FORMAT_VERSION:
            raise SystemExit("this toolchain's rustdoc writes another format; use Rust 1.95")
        self.document = document
        self.paths: dict[int, list[str]] = {}
        # An item's first path is its shortest one in the first library that has it.
        for library, root in document["roots"].items():
            exports = set(self._exports(self.item(root), library))
            for path, number in sorted(exports, key=lambda it: (it[0].count("::"), it[0])):
                self.paths.setdefault(number, []).append(path)

    def item(self, number: int) -> Json:
        """Returns the item with this id."""
        item: Json = self.document["index"][str(number)]
        return item

    def _exports(self, module: Json, prefix: str) -> Iterator[tuple[str, int]]:
        for number in module["inner"]["module"]["items"]:
            item = self.item(number)
            kind, inner = variant(item["inner"])
            name = item["name"]
            if kind == "use":
                number, name = inner["id"], inner["name"]
                item = self.item(number)
                if inner["is_glob"]:
                    yield from self._exports(item, prefix)
                    continue
            yield f"{prefix}::{name}", number
            if "module" in item["inner"]:
                yield from self._exports(item, f"{prefix}::{name}")

    def path(self, number: int) -> str:
        """Returns the shortest public path of a type or trait of any crate."""
        if number in self.paths:
            return self.paths[number][0]
        summary = self.document["paths"].get(str(number))
        if summary is None or summary["crate_id"] == 0:
            raise UnnamedError(summary["path"][-1] if summary else number)
        crate, *modules, name = summary["path"]
        module = "::".join([FACADES.get(crate, crate), *modules])
        if module == "std::result" or (module.startswith("std") and name in PRELUDE):
            return str(name)
        return f"{PUBLIC_MODULES.get(module, module)}::{name}"


class Syntax:
    """Writes types. `owner` replaces `Self`, and `elided` replaces an elided lifetime."""

    def __init__(self, crate: Crate, owner: str = "Self", elided: str = "") -> None:
        self.crate, self.owner, self.elided = crate, owner, elided

    def type(self, described: Json) -> str:
        """Returns the source of a type."""
        kind, inner = variant(described)
        match kind:
            case "resolved_path":
                return self.path(inner)
            case "primitive":
                return "!" if inner == "never" else str(inner)
            case "generic":
                return self.owner if inner == "Self" else str(inner)
            case "tuple":
                return f"({self.types(inner)}{',' if len(inner) == 1 else ''})"
            case "slice":
                return f"[{self.type(inner)}]"
            case "array":
                return f"[{self.type(inner['type'])}; {inner['len']}]"
            case "borrowed_ref":
                target = self.type(inner["type"])
                target = f"({target})" if target.startswith(("dyn ", "impl ")) else target
                lifetime = self.lifetime(inner["lifetime"] or "")
                mutable = "mut " if inner["is_mutable"] else ""
                return f"&{lifetime}{' ' if lifetime else ''}{mutable}{target}"
            case "impl_trait":
                return f"impl {self.bounds(inner)}"
            case "dyn_trait":
                traits = [self.trait(bound) for bound in inner["traits"]]
                lifetimes = [self.lifetime(inner["lifetime"])] if inner["lifetime"] else []
                return "dyn " + " + ".join(traits + lifetimes)
            case "qualified_path":
                owner, name = self.type(inner["self_type"]), inner["name"]
                name += self.arguments(inner["args"])
                if inner["trait"] and inner["trait"]["path"]:
                    return f"<{owner} as {self.path(inner['trait'])}>::{name}"
                return f"{owner}::{name}"
            case "function_pointer":
                inputs = [described for _, described in inner["sig"]["inputs"]]
                return "fn" + self.call(inputs, inner["sig"]["output"])
        raise NotImplementedError(described)

    def types(self, described: list[Json]) -> str:
        """Returns types, separated by commas."""
        return ", ".join(map(self.type, described))

    def lifetime(self, name: str) -> str:
        """Returns a lifetime, with the elided one filled in."""
        return self.elided or name if name in ("", "'_") else name

    def call(self, inputs: list[Json], output: Json | None) -> str:
        """Returns `(A, B) -> C`, whose elided lifetimes are its own."""
        inside = Syntax(self.crate, self.owner)
        return f"({inside.types(inputs)})" + (f" -> {inside.type(output)}" if output else "")

    def path(self, path: Json) -> str:
        """Returns a type's or trait's path with its arguments."""
        return self.crate.path(path["id"]) + self.arguments(path["args"])

    def arguments(self, arguments: Json | None) -> str:
        """Returns the generic arguments of a path."""
        if arguments is None:
            return ""
        kind, inner = variant(arguments)
        if kind == "parenthesized":
            return self.call(inner["inputs"], inner["output"])
        parts = [
            self.lifetime(value) if sort == "lifetime" else self.type(value)
            for sort, value in map(variant, inner["args"])
        ]
        for constraint in inner["constraints"]:
            sort, value = variant(constraint["binding"])
            rule = f" = {self.type(value['type'])}" if sort == "equality" else ""
            parts.append(constraint["name"] + (rule or f": {self.bounds(value)}"))
        return f"<{', '.join(parts)}>" if parts else ""

    def trait(self, bound: Json) -> str:
        """Returns one trait of a bound."""
        lifetimes = ", ".join(parameter["name"] for parameter in bound["generic_params"])
        relaxed = "?" if bound.get("modifier") == "maybe" else ""
        return (f"for<{lifetimes}> " if lifetimes else "") + relaxed + self.path(bound["trait"])

    def bounds(self, bounds: list[Json]) -> str:
        """Returns `A + B + 'c`."""
        parts = []
        for kind, inner in map(variant, bounds):
            if kind == "use":
                parts.append(f"use<{', '.join(variant(name)[1] for name in inner)}>")
            else:
                parts.append(self.lifetime(inner) if kind == "outlives" else self.trait(inner))
        return " + ".join(parts)

    def declare(self, *generics: Json, lifetimes: tuple[str, ...] = ()) -> tuple[str, str]:
        """Returns the parameter list and the `where` clause of several merged generics."""
        first, rest, clauses = list(lifetimes), [], []
        for parameter in (parameter for one in generics for parameter in one["params"]):
            kind, inner = variant(parameter["kind"])
            if kind == "lifetime":
                outlives = " + ".join(inner["outlives"])
                first.append(parameter["name"] + (f": {outlives}" if outlives else ""))
            elif not inner["is_synthetic"]:
                bounds = self.bounds(inner["bounds"])
                rest.append(parameter["name"] + (f": {bounds}" if bounds else ""))
        for predicate in (predicate for one in generics for predicate in one["where_predicates"]):
            inner = predicate["bound_predicate"]
            clauses.append(f"{self.type(inner['type'])}: {self.bounds(inner['bounds'])}")
        parameters = f"<{', '.join(first + rest)}>" if first or rest else ""
        return parameters, f" where {', '.join(clauses)}" if clauses else ""


def type_parameters(generics: Json) -> list[str]:
    """Returns the names of the type parameters that a caller can give."""
    kinds = [(parameter["name"], parameter["kind"]) for parameter in generics["params"]]
    return [name for name, kind in kinds if "type" in kind and not kind["type"]["is_synthetic"]]
