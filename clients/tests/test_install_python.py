"""Installs the Python client into empty projects, and runs the checkouts of its README there.

The git URL installs the last commit, not the working tree. The variable PACKAGES names a folder
whose files replace those that the tests would build.
"""

import os
import re
import shutil
import subprocess
import sys
import tarfile
import uuid
import venv
from pathlib import Path

import pytest
from test_clients import ROOT, Shop
from versions import read_version

CLIENT = ROOT / "clients/python"
README = (CLIENT / "README.md").read_text()
CHECKOUT, ASYNC_CHECKOUT = re.findall(r"```python\n(.*?)```", README, re.DOTALL)[:2]
LICENCES = {"LICENSE", "LICENSE-APACHE", "LICENSE-MIT"}
SDIST = "holdfast_client-*.tar.gz"
# In strict mode an `ignore` without an error is an error, so a result of `Any` fails.
MISTAKES = """
from holdfast import Client
from holdfast.aio import AsyncClient


async def mistakes(client: Client, waiting: AsyncClient) -> None:
    client.place("x")  # type: ignore[call-arg]
    client.place("x", key=7)  # type: ignore[arg-type]
    client.place("x", key="k").hold  # type: ignore[union-attr]
    client.put_item("x", {"totl": 1})  # type: ignore[typeddict-unknown-key]
    next(client.list_items()).held  # type: ignore[attr-defined]
    next(client.events()).hold.id  # type: ignore[union-attr]
    (await waiting.get_item("x")).total  # type: ignore[union-attr]
    (await anext(waiting.events())).cursor  # type: ignore[attr-defined]
"""


def run(folder, *command, succeeds=True):
    env = {name: it for name, it in os.environ.items() if name not in ("PYTHONPATH", "MYPYPATH")}
    done = subprocess.run(command, cwd=folder, env=env, capture_output=True, text=True)
    assert (done.returncode == 0) == succeeds, done.stdout + done.stderr
    return (done.stdout if succeeds else done.stderr).strip()


@pytest.fixture(scope="module")
def built(tmp_path_factory):
    if "PACKAGES" in os.environ:
        return Path(os.environ["PACKAGES"])
    folder = tmp_path_factory.mktemp("dist")
    options = ["--no-isolation", "--sdist", "--wheel", "--outdir", folder]
    run(ROOT, sys.executable, "-m", "build", *options)
    return folder


@pytest.mark.parametrize("source", ["wheel", "sdist", "git", "copy"])
def test_checkout_sells_in_a_new_project(nodes, built, tmp_path, source):
    venv.create(tmp_path / "venv", symlinks=True)
    python = tmp_path / "venv/bin/python"
    [packages] = tmp_path.glob("venv/lib/*/site-packages")
    install = [sys.executable, "-m", "pip", "--python", python, "install", "--no-compile"]
    [wheel], [sdist] = built.glob("*.whl"), built.glob(SDIST)
    if source == "copy":
        shutil.copy(CLIENT / "holdfast.py", tmp_path)
    else:
        sources = {"wheel": wheel, "sdist": sdist, "git": f"git+file://{ROOT}"}
        run(tmp_path, *install, sources[source])
        package, metadata = sorted(packages.iterdir())
        assert {it.name for it in package.iterdir()} == {"__init__.py", "aio.py", "py.typed"}
        assert {it.name for it in (metadata / "licenses").iterdir()} == LICENCES
        if source != "git":
            assert metadata.name == f"holdfast_client-{read_version()}.dist-info"
        lacking = run(tmp_path, python, "-c", "import holdfast.aio", succeeds=False)
        assert "holdfast-client[async]" in lacking.splitlines()[-1]

    shop = Shop(nodes, 1, item=uuid.uuid4().hex, tenant="default")

    def check_out(text, *orders):
        (tmp_path / "checkout.py").write_text(text)
        command = [python, "checkout.py", ",".join(nodes), shop.item, f"fan-of-{shop.item}"]
        return [run(tmp_path, *command, order) for order in orders]

    assert check_out(CHECKOUT, "o1", "o2") == ["sold", "not sold: sold-out"]
    assert shop.figures() == {"held": 0, "sold": 1}
    if source == "wheel":
        run(tmp_path, *install, f"{wheel}[async]")
        shop.client.adjust(shop.item, 1, key="more", reason="delivery")
        assert check_out(ASYNC_CHECKOUT, "o3", "o4") == ["sold", "not sold: sold-out"]
        assert shop.figures() == {"held": 0, "sold": 2}
        (tmp_path / "blocking.py").write_text(CHECKOUT)
        (tmp_path / "mistakes.py").write_text(MISTAKES)
        mypy = [sys.executable, "-m", "mypy", "--strict", "--python-executable", python]
        run(tmp_path, *mypy, "checkout.py", "blocking.py", "mistakes.py")


def test_sdist_has_only_the_client_and_the_version_of_the_node(built):
    with tarfile.open(*built.glob(SDIST)) as sdist:
        folders, names = zip(*(name.split("/", 1) for name in sdist.getnames()), strict=True)
    client = ["README.md", "holdfast.py", "package/holdfast/aio.py", "package/holdfast/py.typed"]
    # Hatchling always adds the .gitignore.
    manifests = {"pyproject.toml", "PKG-INFO", ".gitignore"}
    texts = LICENCES | {"CHANGELOG.md"}
    assert set(names) == texts | manifests | {f"clients/python/{name}" for name in client}
    assert set(folders) == {f"holdfast_client-{read_version()}"}
