"""Writes a program that uses the whole public API of a release; `make pin-api` runs it.

Usage: pin.py SOURCE OUTPUT, where SOURCE is an export of the release. The pins of earlier releases
lie beside OUTPUT. They stay as they are, and OUTPUT gets only the lines that they lack.

The program is compiled against the release before it is written, for each cargo feature. The
compiler then compares every later commit with it, and follows re-exports as it does for a user.
"""

import json
import os
import subprocess
import sys
from pathlib import Path

from merge import merged
from rustdoc import Crate
from uses import Use, all_uses

FEATURES = ("planted", "sim")
# The libraries that define the public items, each with a file that only its releases have.
LIBRARIES = {
    "holdfast": "Cargo.toml",
    "holdfast_client": "clients/rust/Cargo.toml",
    "holdfast_ledger": "src/ledger/Cargo.toml",
    "holdfast_server": "src/server/Cargo.toml",
}
# Programs name only these. An item of another library counts if one of these exports it.
OFFERED = ("holdfast", "holdfast_client")
HERE = Path(__file__).resolve().parent


def cargo(source: Path, feature: str, verb: str, *rest: str) -> subprocess.CompletedProcess[str]:
    command = [os.environ.get("CARGO", "cargo"), verb, "--quiet", "--features", feature, *rest]
    # rustdoc's JSON is unstable.
    variables = {"RUSTC_BOOTSTRAP": "1", "CARGO_TARGET_DIR": str(source.parent / "build")}
    variables["RUSTDOCFLAGS"] = "-Zunstable-options -wjson --document-hidden-items"
    return subprocess.run(
        command, cwd=source, env=os.environ | variables, capture_output=True, text=True
    )


def describe(source: Path, feature: str) -> Crate:
    """Describes the libraries as one crate, in which each item has its paths in all of them."""
    names = [name for name, manifest in LIBRARIES.items() if (source / manifest).exists()]
    # One run for all, so that each library has the features that `holdfast` gives it.
    packages = [f"--package={name.replace('_', '-')}" for name in names]
    done = cargo(source, feature, "doc", "--lib", "--no-deps", *packages)
    if done.returncode:
        raise SystemExit(done.stderr)
    folder = source.parent / "build/doc"
    documents = {name: json.loads((folder / f"{name}.json").read_text()) for name in names}
    return Crate(merged(documents, OFFERED))


def line(use: Use) -> str:
    return f"const _: () = {{ {use.code} }};\n"


def compiling(source: Path, feature: str, uses: list[Use]) -> list[Use]:
    """Returns the uses without the guesses that the release does not compile."""
    folder = source / "tests/pinned"
    folder.mkdir(exist_ok=True)
    helpers = (HERE.parent / "pinned.rs").read_text().partition("include!")[0]
    (folder / "main.rs").write_text(helpers + 'include!("released.pin");\n')
    while True:
        (folder / "released.pin").write_text("".join(map(line, uses)))
        done = cargo(source, feature, "check", "--test", "pinned", "--message-format=json")
        if not done.returncode:
            return uses
        messages = [json.loads(text).get("message") for text in done.stdout.splitlines()]
        wrong, faults = set(), []
        for message in (one for one in messages if one and one["level"] == "error"):
            spans = [one for one in message["spans"] if one["file_name"].endswith(".pin")]
            refused = {uses[span["line_start"] - 1] for span in spans}
            if not all(use.is_guess for use in refused):
                faults.append(message["rendered"])
            wrong |= refused
        if faults:
            raise SystemExit("the release refuses generated lines:\n" + "".join(faults))
        if not wrong:
            raise SystemExit(done.stdout + done.stderr)
        uses = [use for use in uses if use not in wrong]


def pinned(source: Path, feature: str) -> set[Use]:
    print(f"pinning the API with {feature or 'no feature'}", file=sys.stderr)
    return set(compiling(source, feature, sorted(set(all_uses(describe(source, feature))))))


def main() -> None:
    source, output = Path(sys.argv[1]).resolve(), Path(sys.argv[2])
    plain = pinned(source, "")
    conditions: dict[Use, list[str]] = {use: [] for use in plain}
    for feature in FEATURES:
        featured = pinned(source, feature)
        for use in plain - featured:
            conditions[use].append(f'#[cfg(not(feature = "{feature}"))] ')
        for use in featured - plain:
            conditions[use] = [f'#[cfg(feature = "{feature}")] ']
    head = "// Written by `make pin-api`. An error here means a broken promise: mend the library.\n"
    lines = ["".join(conditions[use]) + line(use) for use in sorted(conditions)]
    pins = (pin.read_text() for pin in output.parent.glob("*.pin") if pin != output)
    earlier = {text for pin in pins for text in pin.splitlines(keepends=True)}
    new = [text for text in lines if text not in earlier]
    output.write_text(head + "".join(new))
    print(f"{output}: {len(new)} of {len(lines)} uses are new", file=sys.stderr)


if __name__ == "__main__":
    main()
