"""Installs the Rust client into empty projects, and runs the checkout of its README there.

The git URL installs the last commit, not the working tree. The projects start from the
repository's lock file and share a build directory, so their dependencies are compiled once.
The variable PACKAGES names a folder whose crate replaces the one that the test would build.
"""

import os
import re
import shutil
import subprocess
import uuid
from pathlib import Path

import pytest
from test_clients import BUILD, ROOT, Shop
from versions import read_version

README = (ROOT / "clients/rust/README.md").read_text()
DEPENDENCIES = re.search(r"```toml\n(.*?)```", README, re.DOTALL)[1]
CHECKOUT = re.search(r"```rust,no_run\n(.*?)```", README, re.DOTALL)[1]
# A seller needs none of these, and the server has more than twice as many packages.
OF_THE_SERVER = {"sled", "clap", "axum", "openraft", "utoipa", "holdfast"}
PACKAGES_MAX = 90
SHARED = BUILD.parent.resolve() / "install-rust"


def cargo(folder, *arguments):
    settings = {"CARGO_TARGET_DIR": str(SHARED), "CARGO_PROFILE_DEV_DEBUG": "0"}
    env = os.environ | settings | {"CARGO_INCREMENTAL": "0"}
    command = [os.environ.get("CARGO", "cargo"), "--quiet", *arguments]
    return subprocess.check_output(command, cwd=folder, env=env, text=True).strip()


def unpack_package(to):
    """Builds the package's file unless PACKAGES has it, and returns the unpacked folder."""
    if "PACKAGES" in os.environ:
        built = Path(os.environ["PACKAGES"])
    else:
        options = ["--no-verify", "--allow-dirty", "--target-dir", to]
        cargo(ROOT, "package", "--package", "holdfast-client", *options)
        built = to / "package"
    [file] = built.glob("holdfast-client-*.crate")
    shutil.unpack_archive(file, to, "gztar")
    folder = to / file.stem
    assert (folder / "LICENSE-MIT").read_text() == (ROOT / "LICENSE-MIT").read_text()
    assert (folder / "README.md").read_text() == README
    return folder


@pytest.mark.parametrize("source", ["package", "git"])
def test_checkout_sells_in_a_new_project_without_the_server(nodes, tmp_path, source):
    project = tmp_path / "shop"
    cargo(tmp_path, "new", "--vcs", "none", project)
    origin = f'git = "{ROOT.resolve().as_uri()}"'
    if source == "package":
        origin = f'path = "{unpack_package(tmp_path / "built")}"'
    manifest = project / "Cargo.toml"
    dependencies = DEPENDENCIES.replace('git = "REPOSITORY"', origin)
    manifest.write_text(manifest.read_text().replace("[dependencies]\n", dependencies))
    (project / "src/main.rs").write_text(CHECKOUT)
    shutil.copy(ROOT / "Cargo.lock", project)

    tree = cargo(project, "tree", "--prefix", "none", "--edges", "normal,build")
    packages = {tuple(line.split()[:2]) for line in tree.splitlines()[1:]}
    names = {name for name, _ in packages}
    assert "holdfast-client" in names and not names & OF_THE_SERVER
    assert len(packages) <= PACKAGES_MAX
    if source == "package":
        assert ("holdfast-client", f"v{read_version()}") in packages

    shop = Shop(nodes, 2, item=uuid.uuid4().hex, tenant="default")
    orders = [
        [",".join(nodes), shop.item, f"fan-of-{shop.item}", order]
        for order in ("o1", "o2", "o3", "o1")
    ]
    said = [cargo(project, "run", "--", *order) for order in orders]
    assert said == ["sold", "sold", "not sold: sold-out", "sold"]
    assert shop.figures() == {"held": 0, "sold": 2}
