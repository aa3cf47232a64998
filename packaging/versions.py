#!/usr/bin/env python3
"""Prints the version of Cargo.toml, or keeps its copies in the files that cannot read it."""

import argparse
import re
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
NUMBER = r"\d+\.\d+\.\d+"

NPM_PACKAGE = r'"name": "holdfast-(?:client|vendure)",\s+"version": "VERSION"'
IMAGE = r"image: example\.com/holdfast:VERSION"
# The patterns of each file's copies. VERSION stands for the number.
COPIES = {
    "pyproject.toml": [r'\nversion = "VERSION"'],
    "package.json": [NPM_PACKAGE],
    "package-lock.json": [NPM_PACKAGE],
    "clients/python/holdfast.py": [r'__version__ = "VERSION"'],
    "clients/python/README.md": [r"holdfast_client-VERSION-py3", r"@vVERSION"],
    "clients/rust/README.md": [r"holdfast-client-VERSION\.crate", r'tag = "vVERSION"'],
    "clients/typescript/holdfast.ts": [r': string = "VERSION";'],
    "clients/typescript/README.md": [r"holdfast-client-VERSION\.tgz"],
    "clients/vendure/package.json": [NPM_PACKAGE],
    "clients/vendure/package-lock.json": [NPM_PACKAGE],
    "clients/vendure/README.md": [
        r"holdfast-client-VERSION\.tgz",
        r"holdfast-vendure-VERSION\.tgz",
    ],
    "packaging/kubernetes.yaml": [IMAGE],
    "packaging/kubernetes-bucket.yaml": [IMAGE],
    "packaging/kubernetes-restore.yaml": [IMAGE],
}


def read_version() -> str:
    """Returns `workspace.package.version`."""
    manifest = (ROOT / "Cargo.toml").read_text()
    section = manifest.partition("[workspace.package]\n")[2].partition("\n[")[0]
    found = re.search(rf'^version = "({NUMBER})"$', section, re.MULTILINE)
    if not found:
        sys.exit("Cargo.toml: workspace.package.version must be three numbers, such as 1.2.3")
    return found[1]


def with_version(name: str, text: str, version: str) -> str:
    """Returns the text of a file in `COPIES`, with `version` in each copy."""
    for pattern in COPIES[name]:
        before, after = pattern.split("VERSION")
        text, count = re.subn(f"({before}){NUMBER}({after})", rf"\g<1>{version}\g<2>", text)
        if count == 0:
            sys.exit(f"{name}: nothing matches {pattern}; correct COPIES in packaging/versions.py")
    return text


def outdated_files(version: str) -> dict[str, str]:
    """Returns the correct text of each file that has another version, by its name."""
    outdated = {}
    for name in COPIES:
        text = (ROOT / name).read_text()
        correct = with_version(name, text, version)
        if correct != text:
            outdated[name] = correct
    return outdated


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    action = parser.add_mutually_exclusive_group()
    action.add_argument("--write", action="store_true", help="write the version into each copy")
    action.add_argument("--check", action="store_true", help="fail if a copy differs")
    arguments = parser.parse_args()

    version = read_version()
    if arguments.write:
        for name, text in outdated_files(version).items():
            (ROOT / name).write_text(text)
            print(f"{name}: wrote {version}")
    elif arguments.check:
        names = ", ".join(outdated_files(version))
        if names:
            sys.exit(f"Cargo.toml has the version {version}, unlike {names}. Run `make versions`.")
    else:
        print(version)


if __name__ == "__main__":
    main()
