"""The events of docs/operating/kubernetes.md, on real nodes that the manifest configures."""

import secrets
import shutil
import signal
import ssl
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from pods import (
    BINARY,
    CONTAINER,
    DOMAIN,
    JOB_TEMPLATE,
    MANIFEST,
    MANIFESTS,
    PACKAGING,
    STATEFUL_SET,
    Pods,
    environment,
    url,
)
from seaweed import seaweed
from servers import Process, run


def wait_until(condition: Callable[[], bool]) -> None:
    deadline = time.monotonic() + 60
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.1)


def issue_certificate(pods: Pods) -> str:
    issue = ["tls", "node", "ca", "--host", f"*.{DOMAIN}", "--to", "issued", "--renew"]
    subprocess.run([BINARY, *issue], cwd=pods.root, check=True)
    names = {"tls.crt": "node.pem", "tls.key": "node.key", "ca.crt": "ca.pem"}
    files = {key: (pods.root / "issued" / name).read_text() for key, name in names.items()}
    pods.project("tls", files)
    return files["tls.crt"]


@pytest.fixture
def pods() -> Iterator[Pods]:
    # Not `tmp_path`: with no retention, another run of pytest deletes it.
    with tempfile.TemporaryDirectory() as root:
        pods = Pods(Path(root))
        subprocess.run([BINARY, "tls", "ca", pods.root / "ca"], check=True)
        issue_certificate(pods)
        pods.project("operator", {"token": secrets.token_hex(32)})
        yield pods
        for pod in list(pods.running):
            pods.stop(pod, signal.SIGKILL)


def start_unready(pods: Pods, pod: int, reason: str) -> None:
    pods.start(pod)
    wait_until(lambda: pods.passes(pod, "livenessProbe"))
    wait_until(lambda: reason in pods.exec(pod, "ready", code=3)["error"])
    assert not pods.passes(pod, "startupProbe")
    assert not pods.passes(pod, "readinessProbe")


def listed_voters(pods: Pods) -> tuple[int, ...]:
    nodes = pods.exec(0, "node list")["nodes"]
    return tuple(node["id"] for node in nodes if node["state"] == "voter")


def test_manifest_matches_the_kubernetes_schema() -> None:
    validator = Path(sys.executable).with_name("kubernetes-validate")
    subprocess.run([validator, "--strict", *MANIFESTS], check=True)


def test_probes_have_a_port_that_older_pods_do_not_see() -> None:
    port = int(environment("holdfast-0", CONTAINER)["HOLDFAST_HTTP__PROBE_PORT"])
    assert {"name": "probes", "containerPort": port} in CONTAINER["ports"]
    for probe in ("startupProbe", "readinessProbe", "livenessProbe"):
        assert CONTAINER[probe]["httpGet"]["port"] == port
    assert "probe_port" not in MANIFEST.read_text()


def test_stateful_set_keeps_every_hold_through_each_event(pods: Pods) -> None:
    holds: list[object] = []

    def wait_ready() -> None:
        wait_until(lambda: all(pods.passes(pod, "startupProbe") for pod in pods.running))
        wait_until(lambda: all(pods.passes(pod, "readinessProbe") for pod in pods.running))

    def sell_with_voters(*voters: int) -> None:
        wait_ready()
        holds.extend(pods.exec(pod, "hold place ticket") for pod in pods.running)
        assert pods.exec(0, "item audit ticket")["held"] == len(holds)
        # The list shows no voter while any shard elects a leader.
        wait_until(lambda: listed_voters(pods) == voters)

    # First start.
    for pod in range(3):
        start_unready(pods, pod, "no cluster yet")
    pods.exec(0, f"cluster init --shards 2 --nodes {url(0)},{url(1)},{url(2)}")
    pods.exec(0, "item create ticket --total 1000 --buckets 2")
    pods.exec(0, "ready --url http://" + pods.running[0].address + ":7101 --live")
    sell_with_voters(1, 2, 3)

    # A rolling update or a drain: every pod returns at another address.
    for pod in (2, 1, 0):
        assert pods.stop(pod) == 0
        holds.append(pods.exec((pod + 1) % 3, "hold place ticket"))
        pods.start(pod)
        sell_with_voters(1, 2, 3)

    # A lost quorum must not restart the survivor.
    for pod in (1, 2):
        pods.stop(pod, signal.SIGKILL)
    wait_until(lambda: not pods.passes(0, "readinessProbe"))
    assert pods.passes(0, "livenessProbe")
    for pod in (1, 2):
        pods.start(pod)
    sell_with_voters(1, 2, 3)

    # The Secret changes. Pod 0 runs to the end, and must serve the new certificate by then.
    renewed = issue_certificate(pods)

    # A lost volume.
    pods.stop(1, signal.SIGKILL)
    shutil.rmtree(pods.claim(1))
    start_unready(pods, 1, "no cluster yet")
    pods.exec(0, f"node replace 2 --machine {url(1)}")
    sell_with_voters(1, 3, 4)

    # Scaling up needs the operator token: an empty node knows no other.
    start_unready(pods, 3, "no cluster yet")
    add = f"node add --machine {url(3)}"
    token = pods.exec(0, "token create --all-tenants --scope operate --name drill")["token"]
    (pods.claim(0) / "other-token").write_text(token)
    pods.exec(0, f"{add} --token-file other-token", code=1)
    pods.exec(0, add)
    sell_with_voters(1, 3, 4, 5)

    # Scaling down, and up again: the old volume stays removed.
    pods.exec(0, "node remove 5")
    pods.stop(3)
    sell_with_voters(1, 3, 4)
    start_unready(pods, 3, "was removed")
    assert "not empty" in pods.exec(0, add, code=1)["error"]
    pods.stop(3)
    shutil.rmtree(pods.claim(3))
    start_unready(pods, 3, "no cluster yet")
    pods.exec(0, add)
    sell_with_voters(1, 3, 4, 6)

    wait_until(lambda: ssl.get_server_certificate((pods.running[0].address, 7101)) in renewed)


def test_cron_job_backs_up_beside_a_dead_pod_and_fails_without_a_backup(pods: Pods) -> None:
    assert (
        JOB_TEMPLATE["metadata"]["labels"]
        .items()
        .isdisjoint(STATEFUL_SET["selector"]["matchLabels"].items())
    )
    for pod in range(3):
        start_unready(pods, pod, "no cluster yet")
    pods.exec(0, f"cluster init --shards 2 --nodes {url(0)},{url(1)},{url(2)}")
    pods.exec(0, "item create ticket --total 1000 --buckets 2")
    backups = pods.root / "claim-holdfast-backup/holdfast"

    def grant(scope: str) -> None:
        created = pods.exec(0, f"token create --all-tenants --scope {scope} --name {scope}")
        pods.project("backup", {"token": created["token"] + "\n"})

    grant("read")
    assert pods.run_job().keys() == {"backup"}
    assert not list(backups.glob("*.base"))

    grant("backup")
    assert pods.run_job() == {"backup": 0, "verify": 0}
    status = pods.exec(0, "status")
    assert ["backup_age_ms" in view for view in status["views"]] == [True, True]

    # The first node of the job's list is down.
    assert pods.stop(2) == 0
    pods.exec(0, "hold place ticket")
    assert pods.run_job() == {"backup": 0, "verify": 0}
    assert [base.stat().st_mode & 0o777 for base in backups.glob("*.base")] == [0o600, 0o600]


@pytest.mark.skipif(not (shutil.which("weed") and shutil.which("age")), reason="no weed or age")
def test_job_restores_the_first_pod_from_the_bucket(pods: Pods, tmp_path: Path) -> None:
    for pod in range(3):
        start_unready(pods, pod, "no cluster yet")
    pods.exec(0, f"cluster init --nodes {url(0)},{url(1)},{url(2)}")
    pods.exec(0, "item create ticket --total 10")
    token = pods.exec(0, "token create --all-tenants --scope backup --name backup")["token"]
    key, paid = run("age-keygen"), "item,buyer,key,quantity\nticket,ann,order-1,2\n"
    pods.project("backup", {"token": token})
    pods.project("restore", {"backup.key": key, "paid.csv": paid})
    with seaweed(tmp_path) as s3:
        secret = {
            "BACKUP_URL": "s3://shop-backups/first",
            "PUBLIC_KEY": run("age-keygen", "-y", input=key),
            "AWS_ENDPOINT_URL": s3.url,
            "AWS_ACCESS_KEY_ID": s3.key_id,
            "AWS_SECRET_ACCESS_KEY": s3.secret,
        }
        run(*pods.bucket_command("holdfast-bucket", secret), timeout=120)
        for pod in range(3):
            pods.stop(pod, signal.SIGKILL)
            shutil.rmtree(pods.claim(pod))

        run(*pods.bucket_command("holdfast-restore", secret), input="", timeout=120)
        for pod in range(3):
            pods.start(pod)
        page = (PACKAGING.parent / "docs/operating/kubernetes.md").read_text().replace("\\\n", "")
        flags = page.split("-- holdfast reopen")[1].splitlines()[0].replace("$NODES", DOMAIN)
        run(*pods.sandbox(0), "/holdfast", "reopen", *flags.replace('"', "").split(), timeout=120)
        wait_until(lambda: len(listed_voters(pods)) == 3)
        pods.exec(2, "hold place ticket")
        assert pods.exec(1, "item audit ticket")["sold"] == 2
        assert (pods.claim(0) / "books.csv").exists()

        secret["BACKUP_URL"] = "s3://shop-backups/second"
        with Process(*pods.bucket_command("holdfast-follow", secret)):
            wait_until(lambda: any(name.endswith(".base.age") for name in s3.list_keys("second")))
