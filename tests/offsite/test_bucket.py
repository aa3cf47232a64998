"""Backups into a real S3 server, through a proxy that fails on purpose."""

import json
import os
import re
import secrets
import subprocess
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest
from fault_proxy import (
    FaultProxy,
    Request,
    Response,
    cut_request,
    cut_response,
    error,
    flip_bit,
    lose_response,
)
from seaweed import BUCKET, Seaweed, seaweed
from servers import run, wait_until

ROOT = Path(__file__).parent.parent.parent
BUYER = "Wilhelmina-Quartermaine"
PART_BYTES = 8 << 20


class Site:
    """The machine of a backup job, with its own key pair and prefix."""

    def __init__(self, binary: Path, folder: Path, s3: Seaweed, env: dict[str, str]) -> None:
        self.binary, self.folder, self.s3, self.env = binary, folder, s3, env
        self.prefix = secrets.token_hex(8)
        self.public_key = self.make_key("backup.key")

    @property
    def url(self) -> str:
        return f"s3://{BUCKET}/{self.prefix}"

    def make_key(self, file: str, *flags: str) -> str:
        run("age-keygen", *flags, "-o", self.folder / file)
        return run("age-keygen", "-y", self.folder / file)

    def shell(self, script: str, code: int = 0) -> str:
        """Returns stdout, or stderr if a failure is expected. Neither may have a credential."""
        done = subprocess.run(
            ["bash", "-ec", script], cwd=self.folder, env=self.env, capture_output=True, timeout=180
        )
        output = (done.stdout + done.stderr).decode()
        assert done.returncode == code, output
        assert self.s3.secret not in output and "X-Amz-Signature" not in output
        return (done.stderr if code else done.stdout).decode()

    def call(self, command: str, code: int = 0) -> Any:
        output = self.shell(
            f"holdfast {command} --timeout-ms 60000 {'' if code else '--json'}", code
        )
        return output if code else json.loads(output)

    def back_up(self, flags: str = "", code: int = 0) -> Any:
        return self.call(f"backup --to '{self.url}' --encrypt-to {self.public_key} {flags}", code)

    def verify(self, flags: str = "-i backup.key", code: int = 0) -> Any:
        return self.call(f"backup verify '{self.url}' {flags}", code)

    def objects(self, kind: str = "") -> list[str]:
        return [key for key in self.s3.list_keys(self.prefix) if kind in key]

    def sell(self) -> int:
        """Sells one unit, and returns the number of all that are sold."""
        self.call(f"hold confirm {self.call(f'hold place ticket --buyer {BUYER}')['id']}")
        return int(self.call("item audit ticket")["sold"])

    def sell_until_backed_up(self) -> None:
        sold, logs = self.sell(), len(self.objects(".log"))
        wait_until("another log is stored", lambda: len(self.objects(".log")) > logs)
        wait_until("the sale is stored", lambda: self.verify()["restores"]["sold"] == sold)

    @contextmanager
    def following(self) -> Iterator[None]:
        """Runs a following job, from its first file to a clean stop."""
        flags = ["--to", self.url, "--follow", "--every=1s", "--encrypt-to", self.public_key]
        command = [str(self.binary), "backup", "--timeout-ms=60000", *flags]
        out = self.folder / secrets.token_hex(8)
        with out.open("w") as file, subprocess.Popen(command, env=self.env, stdout=file) as job:
            try:
                wait_until("a file is stored", lambda: bool(out.read_text() or job.poll()))
                assert job.poll() is None
                yield
                job.terminate()
                assert job.wait(120) == 0
            finally:
                job.kill()


@pytest.fixture(scope="module")
def s3(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Seaweed]:
    with seaweed(tmp_path_factory.mktemp("s3")) as server:
        yield server


@pytest.fixture
def proxy(s3: Seaweed) -> Iterator[FaultProxy]:
    with FaultProxy(s3.port) as proxy:
        threading.Thread(target=proxy.serve_forever, args=[0.02]).start()
        yield proxy
        proxy.shutdown()
    assert not any(proxy.faults.values()), "a fault has met no request"


@pytest.fixture(scope="module")
def small_node(binary: Path, one_shard: list[str]) -> str:
    run(binary, "item", "create", "ticket", "--total=1000", "--url", one_shard[0])
    return one_shard[0]


@pytest.fixture(scope="module")
def large_node(binary: Path) -> Iterator[str]:
    """Another cluster, whose base needs two parts."""
    command = [str(binary), "serve", "--dev", "--shards=1"]
    rows = [f'i{n},1,"{{""text"":""{secrets.token_hex(2000)}""}}"\n' for n in range(2200)]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as node:
        try:
            assert node.stdout
            url = node.stdout.readline().strip()
            # On a busy machine, one import of all rows misses its deadline.
            for first in range(0, len(rows), 50):
                items = "item,total,metadata\n" + "".join(rows[first : first + 50])
                run(binary, "item", "import", "-", "--url", url, "--timeout-ms=60000", input=items)
            yield url
        finally:
            node.terminate()


@pytest.fixture
def site(binary: Path, tmp_path: Path, s3: Seaweed, proxy: FaultProxy, small_node: str) -> Site:
    (tmp_path / "holdfast").symlink_to(binary)
    (tmp_path / "spool").mkdir()
    env = {
        "PATH": f"{tmp_path}:{os.environ['PATH']}",
        "HOME": str(tmp_path),
        "TMPDIR": str(tmp_path / "spool"),
        "HOLDFAST_URL": small_node,
        "AWS_ENDPOINT_URL": proxy.url,
        "AWS_ACCESS_KEY_ID": s3.key_id,
        "AWS_SECRET_ACCESS_KEY": s3.secret,
    }
    return Site(binary, tmp_path, s3, env)


def test_list_goes_on_after_a_full_and_after_an_empty_page(site: Site, proxy: FaultProxy) -> None:
    def empty_page(request: Request) -> Response:
        page = request.forward().body
        assert b"<IsTruncated>true" in page and b".base" not in page
        return Response(200, re.sub(rb"<Contents>.*</Contents>", b"", page))

    site.prefix += "/Zoë & Co+1 100%"
    site.back_up()
    for n in range(1000):
        site.s3.call("PUT", f"{site.prefix}/0-{n}", b"")
    assert site.verify()["bases"] == 1
    proxy.faults["list"] = [empty_page]
    assert site.verify()["bases"] == 1


def test_throttled_requests_are_repeated(site: Site, proxy: FaultProxy) -> None:
    site.back_up()
    sold = site.sell()
    for action in "list", "put", "get", "delete":
        proxy.faults[action] = [error(503, "SlowDown"), error(429, "TooManyRequests")]
    proxy.faults["put"].append(error(503, "SlowDown", {"retry-after": "1"}))
    site.back_up("--keep 1ms")
    assert site.verify()["restores"]["sold"] == sold


@pytest.mark.parametrize(
    "fault", [cut_request, flip_bit, lose_response, error(409, "ConditionalRequestConflict")]
)
def test_failed_put_leaves_one_whole_object(site: Site, proxy: FaultProxy, fault: Any) -> None:
    proxy.faults = {"put": [fault], "get": [cut_response]}
    site.back_up()
    assert site.verify()["bases"] == len(site.objects()) == 1


def test_object_that_the_service_has_cut_does_not_count(site: Site, proxy: FaultProxy) -> None:
    def store_half(request: Request) -> Response:
        site.s3.call("PUT", request.key, request.body[: len(request.body) // 2])
        return Response(200)

    site.back_up()
    before, proxy.faults["put"] = site.objects(), [store_half]
    assert "was cut" in site.back_up("--keep 1ms", code=3)
    assert site.objects() == before and site.verify()["ok"]


def test_taken_name_is_not_overwritten(site: Site, proxy: FaultProxy) -> None:
    def come_first(request: Request) -> Response:
        site.s3.call("PUT", request.key, other)
        return request.forward()

    site.back_up()
    other, proxy.faults["put"] = site.s3.call("GET", site.objects()[0]), [come_first]
    site.back_up()
    assert [site.s3.call("GET", key) == other for key in site.objects()] == [True, True, False]


def test_multipart_base_survives_a_fault_in_each_step(
    site: Site, proxy: FaultProxy, large_node: str
) -> None:
    proxy.faults = {
        "begin": [error(503, "SlowDown")],
        "part": [cut_request, Request.forward, flip_bit, lose_response],
        "complete": [error(200, "InternalError"), error(200, "ServiceUnavailable"), lose_response],
    }
    assert site.back_up(f"--url {large_node}")["bytes"] > PART_BYTES
    assert site.verify()["bases"] == len(site.objects()) == 1
    assert not site.s3.list_keys(".uploads")


def test_conflict_at_the_end_begins_a_new_upload(
    site: Site, proxy: FaultProxy, large_node: str
) -> None:
    conflict = error(409, "ConditionalRequestConflict")
    proxy.faults = {"begin": [Request.forward] * 2, "complete": [conflict]}
    site.back_up(f"--url {large_node}")
    assert not proxy.faults["begin"] and not site.s3.list_keys(".uploads")
    assert site.verify("--no-decrypt")["bases"] == len(site.objects()) == 1


def test_completed_upload_counts_although_the_service_has_forgotten_its_id(
    site: Site, proxy: FaultProxy, large_node: str
) -> None:
    proxy.faults["complete"] = [lose_response, error(404, "NoSuchUpload")]
    site.back_up(f"--url {large_node}")
    assert site.verify("--no-decrypt")["bases"] == 1


def test_error_after_status_200_fails_and_leaves_no_parts(
    site: Site, proxy: FaultProxy, large_node: str
) -> None:
    proxy.faults = {"complete": [error(200, "InvalidPart")], "abort": [Request.forward]}
    assert "InvalidPart" in site.back_up(f"--url {large_node}", code=2)
    assert not site.objects() and not site.s3.list_keys(".uploads")


@pytest.mark.parametrize("node", ["small_node", "large_node"])
def test_service_without_conditional_writes_works(
    site: Site, proxy: FaultProxy, node: str, request: pytest.FixtureRequest
) -> None:
    refuse = error(501, "NotImplemented")
    proxy.otherwise = lambda it: refuse(it) if "if-none-match" in it.headers else it.forward()
    site.back_up(f"--url {request.getfixturevalue(node)}")
    assert proxy.actions.count("put") + proxy.actions.count("complete") >= 2
    assert site.verify("--no-decrypt")["bases"] == 1


def test_keep_deletes_only_its_own_expired_files(site: Site, proxy: FaultProxy) -> None:
    with site.following():
        site.sell_until_backed_up()
    site.s3.call("PUT", f"{site.prefix}/notes.txt", b"not a backup")
    before = set(site.objects())
    site.back_up("--keep 7d")
    assert before < set(site.objects())
    proxy.faults["delete"] = [error(403, "AccessDenied")]
    assert "old files remain" in site.back_up("--keep 1ms", code=4)
    site.back_up("--keep 1ms")
    assert before & set(site.objects()) == {f"{site.prefix}/notes.txt"}
    assert site.verify()["logs"] == 0


def test_deleted_log_is_noticed_and_leads_to_a_new_base(site: Site) -> None:
    with site.following():
        site.sell_until_backed_up()
        lost = site.objects(".log")
        site.sell_until_backed_up()
        assert not list((site.folder / "spool").iterdir())
        for key in lost:
            site.s3.call("DELETE", key)
        wait_until("a new base is stored", lambda: len(site.objects(".base")) == 2)
    site.call(f"restore {site.url} -i backup.key --closed --to copy")
    site.s3.call("DELETE", site.objects(".base")[1])
    assert "missing" in site.verify("--no-decrypt", code=1)
    assert "missing" in site.call(f"restore {site.url} -i backup.key --closed --to no", code=2)


def test_jobs_share_a_prefix(site: Site) -> None:
    with site.following():
        with site.following():
            site.sell_until_backed_up()
            site.back_up()
            site.sell_until_backed_up()
        site.sell_until_backed_up()
    assert site.verify()["bases"] == 2


def test_prefix_refuses_another_cluster(site: Site, large_node: str) -> None:
    site.back_up()
    before = site.objects()
    for flag in "--keep 1ms", "--follow":
        assert "of its own" in site.back_up(f"--url {large_node} {flag}", code=2)
    assert site.objects() == before


def test_cluster_that_loses_the_race_for_a_prefix_withdraws(
    site: Site, proxy: FaultProxy, large_node: str
) -> None:
    is_taken = threading.Event()
    proxy.otherwise = lambda it: it.forward() if it.action != "put" or is_taken.wait(120) else None
    with ThreadPoolExecutor() as pool:
        late = pool.submit(site.back_up, code=2)
        wait_until("the first job uploads", lambda: "put" in proxy.actions)
        winner = site.back_up(f"--url {large_node}")
        is_taken.set()
        assert "cluster" in late.result()
    assert [f"s3://{BUCKET}/{key}" for key in site.objects()] == [winner["file"]]


def test_wrong_key_is_named_and_a_changed_key_needs_both(site: Site) -> None:
    site.back_up()
    old, site.public_key = site.public_key, site.make_key("new.key", "-pq")
    assert "--identity" in site.verify("", code=1)
    assert old[:16] in site.verify("-i new.key", code=1)
    assert "another key" in site.call(f"restore {site.url} -i new.key --closed --to copy", code=2)
    assert not (site.folder / "copy").exists()
    assert "--encrypt-to" in site.call(f"backup --to {site.url}", code=2)
    site.back_up()
    assert old[:16] in site.verify("-i new.key", code=1)
    assert site.verify("-i new.key -i backup.key")["bases"] == 2


def test_only_the_private_key_finds_damage_inside_a_file(site: Site) -> None:
    site.back_up()
    [key] = site.objects()
    whole = site.s3.call("GET", key)
    site.s3.call("PUT", key, whole[:-1] + bytes([whole[-1] ^ 1]))
    assert site.verify("--no-decrypt")["ok"]
    assert "damaged" in site.verify(code=1)
    site.s3.call("PUT", key, whole[:-1])
    assert "cut" in site.verify("--no-decrypt", code=1)


@pytest.mark.parametrize("name", ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"])
def test_wrong_credential_is_named(site: Site, name: str) -> None:
    site.env[name] = "wrong"
    assert name in site.back_up("--follow", code=2)
    assert name in site.verify(code=1)


def test_wrong_bucket_or_region_is_named(site: Site, proxy: FaultProxy) -> None:
    assert "NoSuchBucket" in site.call("backup --to s3://misspelt/shop", code=2)
    assert "NoSuchBucket" in site.call("restore s3://misspelt/shop --closed", code=2)
    proxy.faults["list"] = [error(301, "PermanentRedirect", {"x-amz-bucket-region": "eu-west-3"})]
    assert "AWS_REGION=eu-west-3" in site.back_up(code=2)


def test_silent_service_is_not_a_damaged_backup(site: Site, proxy: FaultProxy) -> None:
    proxy.otherwise = lambda _: None
    assert "not available" in site.verify(code=3)


def move_credentials(site: Site, file: Path, profile: str) -> None:
    names = "AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"
    file.parent.mkdir(exist_ok=True)
    lines = [f"{name.lower()} = {site.env.pop(name)}" for name in names]
    file.write_text("\n".join(["[other]", "aws_access_key_id = no", f"[{profile}]", *lines]))


def test_credentials_file_is_read_only_when_named(site: Site, proxy: FaultProxy) -> None:
    move_credentials(site, site.folder / ".aws/credentials", "default")
    assert "no credentials" in site.back_up(code=2)
    site.env["AWS_PROFILE"] = "other"
    assert "[other]" in site.back_up(code=2)
    assert not proxy.actions
    site.env["AWS_PROFILE"] = "default"
    site.back_up()


def test_packaged_unit_runs_with_the_settings_of_the_manual(site: Site, proxy: FaultProxy) -> None:
    move_credentials(site, site.folder / "backup-credentials", "default")
    settings = (ROOT / "docs/deploy/install.md").read_text().split("```ini\n")[1].split("```")[0]
    settings = settings.replace("age1...", site.public_key).replace("/etc/holdfast", ".")
    site.env |= dict(line.split("=", 1) for line in settings.splitlines())
    site.env |= {"AWS_ENDPOINT_URL": proxy.url, "BACKUP_DIR": site.url, "BACKUP_KEEP": "7d"}
    unit = (ROOT / "docs/deploy/holdfast-backup.service").read_text()
    site.shell("\n".join(re.findall("ExecStart=/usr/local/bin/(.*)", unit)))
    assert site.verify()["bases"] == len(site.objects(".base.age")) == 1


def test_pipe_is_encrypted_to_each_key(site: Site) -> None:
    sold, keys = site.sell(), f"{site.public_key},{site.make_key('spare.key')}"
    site.shell(f"holdfast backup --to - --encrypt-to {keys} | tee a.age | age -d -i spare.key >b")
    assert BUYER.encode() not in (site.folder / "a.age").read_bytes()
    for source in "a.age -i backup.key", "b":
        assert site.call(f"backup verify {source}")["restores"]["sold"] == sold


def test_local_directory_is_encrypted_as_the_reference_shows(site: Site) -> None:
    section = (ROOT / "docs/deploy/backup-reference.md").read_text().split("## Encryption")[1]
    encrypt, decrypt = re.findall(r"(?s)```sh\n(.*?)```", section)
    site.sell()
    site.shell("rm backup.key\n" + encrypt)
    site.shell(f"grep -r {BUYER} encrypted", code=1)
    site.call("restore encrypted -i backup.key --closed --to copy")
    site.shell(f"{decrypt}grep -rq {BUYER} encrypted")


@pytest.mark.parametrize(("version", "sold"), [(5, 57), (6, 105)])
def test_released_plain_backup_restores_from_a_bucket(site: Site, version: int, sold: int) -> None:
    for file in (ROOT / f"tests/formats/backup-v{version}").iterdir():
        site.s3.call("PUT", f"{site.prefix}/{file.name}", file.read_bytes())
    assert site.verify("")["restores"]["sold"] == sold
    site.call(f"restore {site.url} --closed --to copy")
