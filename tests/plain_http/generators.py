"""Generates and compiles clients with the commands of docs/guides/languages.md.

The libraries come from the generator's own archive and from Debian's packages, so the build needs
neither Maven Central nor a Go proxy.
"""

import json
import os
import re
import shlex
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from importlib.resources import files
from pathlib import Path
from typing import Any
from urllib.parse import unquote

from servers import run

ROOT = Path(__file__).parents[2]
GUIDE = (ROOT / "docs/guides/languages.md").read_text()
DRIVERS = Path(__file__).with_name("generated")
DEBIAN_GO = Path("/usr/share/gocode")
DEBIAN_JARS = [
    Path("/usr/share/java/httpmime.jar"),
    Path("/usr/share/java/geronimo-annotation-1.3-spec.jar"),
]
# The programs run for seconds, in which the optimising compiler only costs time.
JAVA = ["java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"]


def generator_archive() -> str:
    return str(files("openapi_generator_cli") / "openapi-generator.jar")


def taught_options(language: str, document: str = "openapi.json") -> list[str]:
    """Returns the options of the guide's command for a document, apart from its two paths."""
    command = f"openapi-generator-cli generate -i {re.escape(document)}"
    [line] = re.findall(rf"(?m)^{command} (-g {language} .*)$", GUIDE)
    return shlex.split(re.sub(r"-o \S+", "", line))


def generate(document: Path, output: Path, options: list[str]) -> None:
    without_extras = "apiDocs=false,apiTests=false,modelDocs=false,modelTests=false"
    files_and_options = ["-i", str(document), "-o", str(output), *options]
    command = [*JAVA, "-jar", generator_archive(), "generate", *files_and_options]
    run(*command, "--global-property", without_extras)


def go_environment(folder: Path) -> dict[str, str]:
    """Lets Go find packages in `folder/src` and among Debian's, and nowhere else."""
    return os.environ | {"GO111MODULE": "off", "GOPATH": f"{folder}:{DEBIAN_GO}"}


def build_go(document: Path, folder: Path, options: list[str]) -> list[str]:
    """Returns the command of a driver with a newly generated Go client."""
    generate(document, folder / "src/holdfast", options)
    shutil.copy(DRIVERS / "driver.go", folder)
    run("go", "build", "driver.go", cwd=folder, env=go_environment(folder))
    return [str(folder / "driver")]


def build_java(document: Path, folder: Path, options: list[str]) -> list[str]:
    """Returns the command of a driver with a newly generated Java client."""
    generate(document, folder, options)
    libraries = ":".join([generator_archive(), *map(str, DEBIAN_JARS)])
    classes = folder / "classes"
    path = f"{classes}:{libraries}"
    javac = ["javac", "-proc:none", "-cp", path, "-d", str(classes)]
    # The driver finds the arguments of a call by their names.
    run(*javac, "-parameters", *(folder / "src/main").rglob("*.java"))
    run(*javac, "-Xlint:all,-path,-classfile", "-Werror", DRIVERS / "Driver.java")
    return [*JAVA, "-cp", path, "Driver"]


@dataclass(frozen=True)
class Operation:
    """A call of an OpenAPI document."""

    path: str
    method: str
    description: dict[str, Any]


def operations_of(document: dict[str, Any]) -> dict[str, Operation]:
    return {
        description["operationId"]: Operation(path, method, description)
        for path, methods in document["paths"].items()
        for method, description in methods.items()
    }


@dataclass
class Driver:
    """A process that makes calls through a generated client, and answers each in a line of JSON.

    The client encodes the request from its own types. The answer is what it has decoded, encoded
    again, so a member that the client drops or misreads shows.
    """

    process: "subprocess.Popen[str]"
    operations: dict[str, Operation]

    def call(
        self, url: str, name: str, parameters: dict[str, Any], body: object = None
    ) -> tuple[int, Any]:
        """Returns the status and the answer. Without `body`, the client is given none."""
        operation = self.operations[name]
        in_path = re.findall(r"{(\w+)}", operation.path)
        request = {
            "url": url,
            "operation": name,
            "tag": operation.description["tags"][0],
            "path": [unquote(str(parameters[key])) for key in in_path],
            "parameters": {key: value for key, value in parameters.items() if key not in in_path},
        }
        assert self.process.stdin and self.process.stdout
        line = json.dumps(request if body is None else request | {"body": body})
        print(line, file=self.process.stdin, flush=True)
        reply = json.loads(self.process.stdout.readline())
        assert "error" not in reply, f"{name}: {reply['error']}"
        return reply["status"], reply["answer"]


@contextmanager
def driver(command: list[str], document: Path) -> Iterator[Driver]:
    pipe = subprocess.PIPE
    with subprocess.Popen(command, stdin=pipe, stdout=pipe, text=True) as process:
        yield Driver(process, operations_of(json.loads(document.read_text())))
