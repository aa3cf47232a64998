"""The image's own node, and the test node from the text of docs/guides/testing-a-shop.md.

Bubblewrap stands in for a container engine. It gives the command the image's user, variables and
configuration, and a network of its own, in which a hosts file has the container's name.
"""

import json
import os
import re
import shlex
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from pods import BINARY, PACKAGING, WORKDIR
from test_kubernetes import wait_until

IMAGE = (PACKAGING.parent / "Containerfile").read_text()
PAGE = (PACKAGING.parent / "docs/guides/testing-a-shop.md").read_text()
RUN = shlex.split(re.search(r"^docker run (.*?)\n```", PAGE, re.S | re.M)[1].replace("\\\n", ""))
SERVE = RUN[RUN.index("serve") :]
NAME = RUN[RUN.index("--name") + 1]
VARIABLES = dict(re.findall(r"(HOLDFAST_\w+)=(\S+)", IMAGE))
VARIABLES |= dict(RUN[at + 1].split("=") for at, flag in enumerate(RUN) if flag == "-e")
HEALTH_CHECK = re.search(r"^HEALTHCHECK .* CMD (.*)", IMAGE.replace("\\\n", ""), re.M)[1]
SERVICE = """
import sys
from holdfast import Client
client = Client(sys.argv[1])
client.put_item("mug", {"total": 1})
order = client.place_order([{"item": "mug"}], key="o1", buyer="ann").hold
print(client.confirm(order.id, key="paid").hold.state)
"""


class Container:
    def __init__(self, root, serve):
        self.root = root
        (root / "tmp").mkdir()
        (root / "volume").mkdir()
        # Not the loopback's usual address, so the node must listen on all.
        (root / "hosts").write_text(f"127.0.0.2 {NAME} stranger\n")
        reader, writer = os.pipe()
        own = ["--unshare-net", "--unshare-pid", "--as-pid-1", "--info-fd", str(writer)]
        self.sandbox = subprocess.Popen(
            [*self.image(), *own, "/holdfast", *serve], pass_fds=[writer]
        )
        os.close(writer)
        with open(reader) as info:
            self.pid = json.load(info)["child-pid"]

    def image(self):
        user = re.search(r"^USER (\d+)", IMAGE, re.M)[1]
        line = ["bwrap", "--die-with-parent", "--clearenv", "--cap-drop", "ALL", "--dev", "/dev"]
        line += ["--unshare-user", "--uid", user, "--ro-bind", BINARY, "/holdfast"]
        for path in ("/usr", "/lib", "/lib64", "/proc"):
            line += ["--ro-bind-try", path, path]
        line += ["--ro-bind", PACKAGING / "container.toml", VARIABLES["HOLDFAST_CONFIG"]]
        line += ["--bind", self.root / "tmp", "/tmp"]
        line += ["--bind", self.root / "volume", WORKDIR, "--chdir", WORKDIR]
        for name, value in VARIABLES.items():
            line += ["--setenv", name, value]
        return line

    def beside(self, *command):
        """Runs a command in the container's network."""
        line = ["nsenter", "--target", str(self.pid), "--net", *command]
        environment = os.environ | {"PYTHONPATH": str(PACKAGING.parent / "clients/python")}
        return subprocess.run(line, env=environment, capture_output=True, text=True)

    def execute(self, *arguments):
        return self.beside(*self.image(), "/holdfast", *arguments)

    def check_health(self) -> subprocess.CompletedProcess[str]:
        return self.beside(
            *self.image(), "--setenv", "PATH", "/", "/usr/bin/sh", "-c", HEALTH_CHECK
        )

    def sell_through(self, url):
        hosts = ["--dev-bind", "/", "/", "--ro-bind", self.root / "hosts", "/etc/hosts"]
        return self.beside("bwrap", *hosts, sys.executable, "-c", SERVICE, url)


@contextmanager
def started(root: Path, serve: list[str]) -> Iterator[Container]:
    container = Container(root, serve)
    try:
        yield container
    finally:
        container.sandbox.kill()
        container.sandbox.wait()


@pytest.fixture
def container(tmp_path):
    with started(tmp_path, SERVE) as container:
        wait_until(lambda: container.execute("ready").returncode == 0)
        yield container


def test_node_without_a_certificate_does_not_start(
    tmp_path: Path, capfd: pytest.CaptureFixture[str]
) -> None:
    with started(tmp_path, ["serve"]) as container:
        assert container.sandbox.wait(60) != 0
    refusal = capfd.readouterr().err
    assert "http.tls_cert" in refusal and "--insecure" in refusal


def test_health_check_needs_only_the_probe_port(tmp_path: Path) -> None:
    # Nothing answers on port 7101, as during an overload.
    serve = ["serve", "--insecure", "--set=http.listen=0.0.0.0:7102", "--set=log.ballast_bytes=0"]
    with started(tmp_path, serve) as container:
        wait_until(lambda: container.check_health().returncode == 0)
        os.kill(container.pid, signal.SIGSTOP)
        assert container.check_health().returncode == 1


def test_service_buys_from_the_test_node_by_its_name(container):
    bought = container.sell_through(re.search(f"`(http://{NAME}:\\d+)`", PAGE)[1])
    assert bought.stdout == "sold\n", bought.stderr
    assert container.check_health().returncode == 0
    listed = container.execute("order", "list", "--state", "sold")
    assert "mug=1" in listed.stdout, listed.stderr

    os.kill(container.pid, signal.SIGTERM)
    assert container.sandbox.wait(60) == 0
    assert list((container.root / "tmp").iterdir()) == []


def test_unknown_name_is_told_how_to_add_it(container):
    refused = container.sell_through("http://stranger:7101")
    assert "--set http.hosts=" in refused.stderr, refused.stderr
