"""With the guide's commands, the models of Kotlin and retrofit2 are no maps, and sell on a node.

A model that extends `HashMap` is encoded as `{}`, and cannot be decoded. Debian has neither Moshi,
Retrofit nor a recent OkHttp, so only the models and their serializer run, and Kotlin's use Gson.
"""

import re
import shutil
import uuid
from functools import cache
from pathlib import Path

import pytest
from generators import (
    DEBIAN_JARS,
    DRIVERS,
    GUIDE,
    JAVA,
    ROOT,
    generate,
    generator_archive,
    taught_options,
)
from servers import run

GSON = Path("/usr/share/java/gson.jar")
RETROFIT_JARS = [
    Path("/usr/share/java/jaxrs-api.jar"),
    Path("/usr/share/java/jsr305.jar"),
    *DEBIAN_JARS,
]
QUICK_START = "-J-XX:TieredStopAtLevel=1"
PACKAGE = "org/openapitools/client"
EXTENDS_MAP = re.compile(r"extends HashMap|\) : kotlin\.collections\.HashMap")
# The year of the item's sale window, its `max_extends`, and the order's state.
SOLD = ["2020", "7", "sold"]


def needs(*programs, jars=()):
    is_installed = all(map(shutil.which, programs)) and all(jar.exists() for jar in jars)
    reason = "install the packages that `languages` in .ci/run names"
    return pytest.mark.skipif(not is_installed, reason=reason)


pytestmark = needs("java", "jq")


@pytest.fixture(scope="module")
def document(tmp_path_factory):
    """The document that the guide's `jq` command writes."""
    folder = tmp_path_factory.mktemp("document")
    shutil.copy(ROOT / "docs/openapi.json", folder)
    [command] = re.findall(r"(?m)^jq .*$", GUIDE)
    run("sh", "-c", command, cwd=folder)
    return folder / "plain.json"


@pytest.fixture(scope="module")
def sources(document, tmp_path_factory):
    """A function that generates a client once, and returns the root of its sources."""

    @cache
    def generated(language, *more_options):
        folder = tmp_path_factory.mktemp(language)
        generate(document, folder, [*taught_options(language, document.name), *more_options])
        return folder / "src/main" / language

    return generated


def with_imports(folder, names):
    """Returns the files of these Kotlin models and of all that they need, which compile quickly."""
    found, pending = set(), list(names)
    while pending:
        model = folder / f"{pending.pop()}.kt"
        if model not in found:
            found.add(model)
            pending += re.findall(r"(?m)^import .*\.models\.(\w+)$", model.read_text())
    return sorted(found)


@pytest.mark.parametrize("language", ["kotlin", "java"])
def test_no_model_is_a_map(sources, language):
    models = list(sources(language).glob(f"{PACKAGE}/model*/*"))
    assert len(models) > 100
    assert [model.name for model in models if EXTENDS_MAP.search(model.read_text())] == []


@needs("javac", jars=RETROFIT_JARS)
def test_models_of_retrofit_sell(sources, tmp_path, shop_node):
    path = ":".join(map(str, [tmp_path, generator_archive(), *RETROFIT_JARS]))
    flags = [QUICK_START, "-proc:none", "-cp", path, "-d", tmp_path]
    run("javac", *flags, "-sourcepath", sources("java"), DRIVERS / "SellRetrofit.java")
    assert run(*JAVA, "-cp", path, "SellRetrofit", shop_node[0], uuid.uuid4().hex).split() == SOLD


@needs("kotlinc", jars=[GSON])
def test_models_of_kotlin_sell(sources, tmp_path, shop_node):
    client = sources("kotlin", "-p", "serializationLibrary=gson") / PACKAGE
    used = ["PutItem", "Item", "PlaceOrder", "ConfirmHold", "Hold"]
    models = with_imports(client / "models", used)
    serializer = [client / "infrastructure/Serializer.kt", *client.glob("*/*Adapter.kt")]
    program = tmp_path / "sell.jar"
    flags = [QUICK_START, "-include-runtime", "-cp", GSON, "-d", program]
    run("kotlinc", *flags, *models, *serializer, DRIVERS / "Sell.kt")
    sell = [*JAVA, "-cp", f"{program}:{GSON}", "SellKt"]
    assert run(*sell, shop_node[0], uuid.uuid4().hex).split() == SOLD
