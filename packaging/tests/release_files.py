"""Tries the archive and the Debian package of a release. `packaging/release` runs this file.

The variable PACKAGES names their folder, and BINARY the binary of the unpacked archive.
"""

import json
import os
import re
import subprocess
from pathlib import Path
from typing import Any

import pytest
from servers import dev_node
from versions import ROOT, read_version

VERSION = read_version()
# The exit code of a script that cannot run on this machine.
SKIPPED = 77


@pytest.fixture(scope="module")
def package() -> Path:
    [file] = Path(os.environ["PACKAGES"]).glob("holdfast_*.deb")
    return file


def dead_links(documents: Path) -> list[str]:
    """Returns the links of the packed pages that lead to no packed file."""
    return [
        f"{page}: {link}"
        for page in documents.rglob("*.md")
        for link in re.findall(r"\]\(([^)#\s]+)", page.read_text())
        if "://" not in link and not (page.parent / link).exists()
    ]


def check_program(program: Path, documents: Path, node_binary: Path) -> None:
    """Checks a program's version and documents, and sells one order with its command line."""
    assert subprocess.check_output([program, "--version"], text=True).split()[1] == VERSION
    assert (documents / "CHANGELOG.md").read_text() == (ROOT / "CHANGELOG.md").read_text()
    assert dead_links(documents) == []

    with dev_node(node_binary) as url:

        def call(*words: str) -> Any:
            command = [str(program), "--json", *words]
            env = {"HOLDFAST_URL": url}
            return json.loads(subprocess.check_output(command, cwd=documents, env=env))

        call("item", "create", "poster", "--total", "1")
        order = call("order", "place", "--buyer", "ann", "--line", "poster=1")
        assert call("order", "confirm", order["id"])["state"] == "sold"


def test_archive_sells(binary: Path) -> None:
    check_program(binary, binary.parent, binary)
    assert (binary.parent / "docs/deploy/holdfast.service").is_file()


def test_unpacked_debian_package_sells(binary: Path, package: Path, tmp_path: Path) -> None:
    version = subprocess.check_output(["dpkg-deb", "--field", package, "Version"], text=True)
    assert version.startswith(VERSION)
    subprocess.run(["dpkg-deb", "--extract", package, tmp_path], check=True)
    check_program(tmp_path / "usr/bin/holdfast", tmp_path / "usr/share/doc/holdfast", binary)


def test_debian_package_installs_on_a_throwaway_system(binary: Path, package: Path) -> None:
    command = [ROOT / "packaging/tests/deb", binary, package]
    done = subprocess.run(command, capture_output=True, text=True)
    if done.returncode == SKIPPED:
        pytest.skip(done.stderr.strip())
    assert done.returncode == 0, done.stdout + done.stderr
