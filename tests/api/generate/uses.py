"""Rust code that uses each public item in every way that its release allowed, one use a line."""

from collections.abc import Iterator
from dataclasses import dataclass

from rustdoc import Crate, Json, Syntax, UnnamedError, type_parameters, variant

NO_GENERICS: Json = {"params": [], "where_predicates": []}
# Unstable traits, and traits that no program names in a bound.
IGNORED_TRAITS = {
    *("ComposeSchema", "Drop", "Freeze", "StructuralPartialEq", "TrivialClone", "UnsafeUnpin")
}


@dataclass(frozen=True, order=True)
class Use:
    """One line of the program."""

    subject: str
    code: str
    # rustdoc does not say whether a future is `Send`. The compiler decides about such a line.
    is_guess: bool = False


def all_uses(crate: Crate) -> Iterator[Use]:
    """Yields the uses of every item that has a public path."""
    for number, paths in crate.paths.items():
        item = crate.item(number)
        kind, inner = variant(item["inner"])
        syntax = Syntax(crate)
        if kind == "function":
            for path in paths:
                yield from calls(syntax, path, inner, NO_GENERICS)
        elif kind == "constant":
            yield from (constant(syntax, path, inner["type"]) for path in paths)
        elif kind == "module":
            yield from (Use(path, f"use {path} as _;") for path in paths)
        elif kind == "trait":
            yield from trait_uses(crate, paths, inner)
        elif kind in ("struct", "enum", "type_alias"):
            yield from type_uses(crate, paths, item)
        else:
            raise NotImplementedError(f"{paths[0]} is a {kind}")


def constant(syntax: Syntax, path: str, described: Json) -> Use:
    return Use(path, f"const PIN: {syntax.type(described)} = {path};")


def calls(syntax: Syntax, path: str, function: Json, outer: Json) -> Iterator[Use]:
    """Calls a function from a wrapper with its released signature."""
    inputs, output = function["sig"]["inputs"], function["sig"]["output"]
    receiver = inputs[0][1].get("borrowed_ref") if inputs and inputs[0][0] == "self" else None
    # A method's result borrows from its receiver; the wrapper has to spell that out.
    lifetimes = ("'this",) if receiver and not receiver["lifetime"] else ()
    borrowing = Syntax(syntax.crate, syntax.owner, *lifetimes)
    parameters, clause = syntax.declare(outer, function["generics"], lifetimes=lifetimes)
    names = [f"a{index}" for index in range(len(inputs))]
    given = type_parameters(function["generics"])
    call = path + (f"::<{', '.join(given)}>" if given else "") + f"({', '.join(names)})"
    types = [(syntax if at else borrowing).type(it) for at, (_, it) in enumerate(inputs)]
    arguments = ", ".join(f"{name}: {it}" for name, it in zip(names, types, strict=True))
    head = f"fn pin{parameters}({arguments})"
    is_async = function["header"]["is_async"]
    prefix = "async " if is_async else "const " if function["header"]["is_const"] else ""
    value = call + (".await" if is_async else "")
    try:
        result = f" -> {borrowing.type(output)}" if output else ""
    except UnnamedError:
        result, value = "", f"{value};"
    yield Use(path, f"{prefix}{head}{result}{clause} {{ {value} }}")
    if is_async or "impl " in result:
        yield Use(path, f"{head}{clause} {{ is_send({call}); }}", is_guess=True)


def type_uses(crate: Crate, paths: list[str], item: Json) -> Iterator[Use]:
    kind, inner = variant(item["inner"])
    path, generics = paths[0], inner["generics"]
    names = ", ".join(parameter["name"] for parameter in generics["params"])
    arguments = f"<{names}>" if names else ""
    syntax = Syntax(crate, path + arguments)
    parameters, clause = syntax.declare(generics)
    if kind == "type_alias" and type_parameters(generics):
        # An alias declares no bounds, but the type behind it may have them.
        clause = " where " + ", ".join(f"{it}: Send + 'static" for it in type_parameters(generics))
    head = f"fn pin{parameters}(it: &{syntax.owner}){clause}"
    same = [other + arguments for other in paths[1:]]
    if kind == "type_alias":
        same.append(syntax.type(inner["type"]))
    yield from (Use(path, f"{head} {{ of(it).is::<{other}>(); }}") for other in same)
    if kind == "struct":
        yield Use(path, f"{head} {{ match it {{ {arm(syntax, path, item)} }} }}")
        fields = public_fields(crate, item)
        if fields.is_whole:
            values = ", ".join(f"{name}: any()" for name in fields.types)
            yield Use(path, f"{head} {{ let _: {syntax.owner} = {path} {{ {values} }}; }}")
    elif kind == "enum":
        variants = [crate.item(number) for number in inner["variants"]]
        arms = [arm(syntax, f"{path}::{one['name']}", one) for one in variants]
        if inner["has_stripped_variants"] or "non_exhaustive" in item["attrs"]:
            arms.append("_ => {}")
        elif all(one["inner"]["variant"]["kind"] == "plain" for one in variants):
            yield discriminants(path, variants)
        yield Use(path, f"{head} {{ match it {{ {' '.join(arms)} }} }}")
    yield from impl_uses(crate, path, [crate.item(number) for number in inner.get("impls", [])])


@dataclass(frozen=True)
class Fields:
    """The public fields of a struct or variant."""

    shape: str
    types: dict[str, Json]
    # Whether a literal can build the value.
    is_whole: bool


def public_fields(crate: Crate, item: Json) -> Fields:
    shape, content = variant(variant(item["inner"])[1]["kind"])
    numbers = content if shape == "tuple" else content["fields"] if content else []
    fields = [crate.item(number) for number in numbers if number is not None]
    has_private = len(fields) < len(numbers)
    if shape != "tuple" and content:
        has_private = content["has_stripped_fields"]
    types = {field["name"]: field["inner"]["struct_field"] for field in fields}
    is_whole = not has_private and "non_exhaustive" not in item["attrs"]
    return Fields(shape if content is not None else "unit", types, is_whole)


def arm(syntax: Syntax, path: str, item: Json) -> str:
    """Matches a struct or variant, without `..` if possible, and checks its fields' types."""
    fields = public_fields(syntax.crate, item)
    if fields.is_whole and fields.shape == "unit":
        pattern = ""
    elif fields.is_whole and fields.shape == "tuple":
        pattern = "(" + ", ".join(f"f_{name}" for name in fields.types) + ")"
    else:
        parts = [f"{name}: f_{name}" for name in fields.types] + [".."] * (not fields.is_whole)
        pattern = f" {{ {', '.join(parts)} }}"
    checks = [type_checks(syntax, f"f_{name}", it) for name, it in fields.types.items()]
    return f"{path}{pattern} => {{{''.join(checks)} }}"


def type_checks(syntax: Syntax, reference: str, described: Json) -> str:
    """Checks a value's type. If that has no public name, checks its fields instead."""
    try:
        return f" of({reference}).is::<{syntax.type(described)}>();"
    except UnnamedError:
        fields = public_fields(syntax.crate, syntax.crate.item(described["resolved_path"]["id"]))
        places = {f"&{reference.lstrip('&')}.{name}": it for name, it in fields.types.items()}
        return "".join(type_checks(syntax, place, it) for place, it in places.items())


def discriminants(path: str, variants: list[Json]) -> Use:
    """Pins what `as` gives for each variant, and with it their order."""
    checks, value = [], 0
    for one in variants:
        given = one["inner"]["variant"]["discriminant"]
        value = int(given["value"]) if given else value
        checks.append(f"{path}::{one['name']} as isize == {value}")
        value += 1
    return Use(path, f"assert!({' && '.join(checks)});")


def impl_uses(crate: Crate, path: str, impls: list[Json]) -> Iterator[Use]:
    """Calls a type's methods, and demands its traits, the automatic ones too."""
    traits: dict[tuple[str, str, str], list[str]] = {}
    for block in (one["inner"]["impl"] for one in impls):
        if block["blanket_impl"] or block["is_negative"]:
            continue
        members = [crate.item(number) for number in block["items"]]
        if block["trait"] and block["trait"]["path"].split("::")[-1] in IGNORED_TRAITS:
            continue
        try:
            syntax = Syntax(crate, Syntax(crate).type(block["for"]))
            bound = trait_bound(syntax, block["trait"], members) if block["trait"] else None
        except UnnamedError:
            continue
        if bound is None:
            yield from member_uses(syntax, members, block["generics"])
            continue
        parameters, clause = syntax.declare(block["generics"])
        if parameters == "<'de>":
            parameters, bound = "", "serde::de::DeserializeOwned"
        arguments = ", ".join([*type_parameters(block["generics"]), syntax.owner])
        traits.setdefault((arguments, parameters, clause), []).append(bound)
    for (arguments, parameters, clause), bounds in traits.items():
        others = f"{parameters[1:-1]}, " if parameters else ""
        demand = f"fn has<{others}It: {' + '.join(sorted(bounds))}>(){clause} {{}}"
        yield Use(path, f"{demand} fn pin{parameters}(){clause} {{ has::<{arguments}>(); }}")


def trait_bound(syntax: Syntax, trait: Json, members: list[Json]) -> str:
    """Returns an implemented trait with the values of its associated types."""
    bound = syntax.path(trait)
    kinds = [(one["name"], one["inner"].get("assoc_type")) for one in members]
    values = ", ".join(
        f"{name} = {syntax.type(inner['type'])}"
        for name, inner in kinds
        if inner and not inner["generics"]["params"]
    )
    if not values:
        return bound
    return f"{bound[:-1]}, {values}>" if bound.endswith(">") else f"{bound}<{values}>"


def member_uses(syntax: Syntax, members: list[Json], generics: Json) -> Iterator[Use]:
    owner = syntax.owner.replace("<", "::<", 1)
    for member in members:
        kind, inner = variant(member["inner"])
        path = f"{owner}::{member['name']}"
        if kind == "function":
            yield from calls(syntax, path, inner, generics)
        else:
            yield constant(syntax, path, inner["type"])


def trait_uses(crate: Crate, paths: list[str], trait: Json) -> Iterator[Use]:
    """Implements a trait with its required methods only, and again with all of them."""
    path, syntax = paths[0], Syntax(crate)
    members = [crate.item(number) for number in trait["items"]]
    required = [one for one in members if not one["inner"].get("function", {}).get("has_body")]
    for chosen in (required, members):
        body = " ".join(trait_member(syntax, member) for member in chosen)
        yield Use(path, f"#[derive(Debug)] struct Own; impl {path} for Own {{ {body} }}")
    for other in paths[1:]:
        yield Use(path, f"fn has<It: {path}>() {{}} fn pin<It: {other}>() {{ has::<It>(); }}")
    if trait["bounds"]:
        demand = f"fn has<It: {syntax.bounds(trait['bounds'])}>() {{}}"
        yield Use(path, f"{demand} fn pin<It: {path}>() {{ has::<It>(); }}")
    if trait["is_dyn_compatible"]:
        types = [trait_member(syntax, one) for one in members if "assoc_type" in one["inner"]]
        values = ", ".join(one.removeprefix("type ").removesuffix(";") for one in types)
        yield Use(path, f"fn pin(_: &dyn {path}<{values}>) {{}}")


def implementor(syntax: Syntax, bound: Json) -> str:
    """Returns a type without parameters that meets the bound."""
    trait = syntax.crate.item(bound["trait_bound"]["trait"]["id"])["inner"]["trait"]
    blocks = [syntax.crate.item(number)["inner"]["impl"] for number in trait["implementations"]]
    return min((syntax.type(block["for"]) for block in blocks), key=lambda it: ("<" in it, it))


def trait_member(syntax: Syntax, member: Json) -> str:
    kind, inner = variant(member["inner"])
    if kind == "assoc_type":
        return f"type {member['name']} = {implementor(syntax, inner['bounds'][0])};"
    parameters, clause = syntax.declare(inner["generics"])
    inputs = [(name == "self", syntax.type(it)) for name, it in inner["sig"]["inputs"]]
    arguments = ", ".join(f"{'self' if is_self else '_'}: {it}" for is_self, it in inputs)
    output = inner["sig"]["output"]
    result = f" -> {syntax.type(output)}" if output else ""
    # `impl Trait` needs a value of some type; the traits return only iterators that way.
    body = "std::iter::empty()" if result.startswith(" -> impl") else "loop {}"
    return f"fn {member['name']}{parameters}({arguments}){result}{clause} {{ {body} }}"
