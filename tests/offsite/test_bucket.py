"""Backups into a real S3 server, through a proxy that fails on purpose."""

import os
import re
import secrets
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime, timedelta, timezone
from pathlib import Path
from typing import Any

import pytest
from backup_site import BUYER, Site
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
from holdfast import Client
from seaweed import BUCKET, Seaweed, seaweed
from servers import dev_node, run, wait_until

ROOT = Path(__file__).parent.parent.parent
PART_BYTES = 8 << 20


def now() -> datetime:
    return datetime.now(timezone.utc)


def time_of(text: str) -> datetime:
    return datetime.fromisoformat(text.replace("Z", "+00:00"))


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
def small_node(binary: Path, shop_node: list[str]) -> str:
    run(binary, "item", "create", "ticket", "--total=1000", "--url", shop_node[0])
    return shop_node[0]


@pytest.fixture(scope="module")
def large_node(binary: Path) -> Iterator[str]:
    """Another cluster, whose base needs two parts."""
    rows = [f'i{n},1,"{{""text"":""{secrets.token_hex(2000)}""}}"\n' for n in range(2200)]
    with dev_node(binary, "--shards=1") as url:
        # On a busy machine, one import of all rows misses its deadline.
        for first in range(0, len(rows), 50):
            items = "item,total,metadata\n" + "".join(rows[first : first + 50])
            run(binary, "item", "import", "-", "--url", url, "--timeout-ms=60000", input=items)
        yield url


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


def test_service_with_another_namespace_works(
    site: Site, proxy: FaultProxy, large_node: str
) -> None:
    def like_google(request: Request) -> Response | None:
        if request.action == "complete" and "if-none-match" in request.headers:
            return error(400, "NotImplemented")(request)
        response = request.forward()
        if request.action in ("list", "begin"):
            response.body, count = re.subn(rb' xmlns=".*?"', namespace, response.body)
            assert count
        return response

    namespace = b" xmlns='http://doc.s3.amazonaws.com/2006-03-01'"
    proxy.otherwise = like_google
    site.back_up(f"--url {large_node}")
    assert site.verify("--no-decrypt")["bases"] == 1
    proxy.otherwise = lambda _: Response(200, b"<html><body>Sign in</body></html>")
    assert "does not answer like S3" in site.back_up(code=2)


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
    assert site.verify()["bases"] == len(site.objects(".age")) == 1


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
    bases = site.objects(".age")
    assert [site.s3.call("GET", key) == other for key in bases] == [True, True, False]


def test_multipart_base_survives_a_fault_in_each_step(
    site: Site, proxy: FaultProxy, large_node: str
) -> None:
    proxy.faults = {
        "begin": [error(503, "SlowDown")],
        "part": [cut_request, Request.forward, flip_bit, lose_response],
        "complete": [error(200, "InternalError"), error(200, "ServiceUnavailable"), lose_response],
    }
    assert site.back_up(f"--url {large_node}")["bytes"] > PART_BYTES
    assert site.verify()["bases"] == len(site.objects(".age")) == 1
    assert not site.s3.list_keys(".uploads")


def test_conflict_at_the_end_begins_a_new_upload(
    site: Site, proxy: FaultProxy, large_node: str
) -> None:
    conflict = error(409, "ConditionalRequestConflict")
    proxy.faults = {"begin": [Request.forward] * 2, "complete": [conflict]}
    site.back_up(f"--url {large_node}")
    assert not proxy.faults["begin"] and not site.s3.list_keys(".uploads")
    assert site.verify("--no-decrypt")["bases"] == len(site.objects(".age")) == 1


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


def test_follower_outlasts_refusals_unless_only_a_restart_can_renew_its_key(
    site: Site, proxy: FaultProxy
) -> None:
    def expire(request: Request) -> Response | None:
        is_log = request.key.startswith("expired/") and ".log" in request.key
        return error(400, "ExpiredToken")(request) if is_log else deny(request)

    def deny(request: Request) -> Response | None:
        is_own = request.action == "put" and request.key.startswith(site.prefix)
        return refusals.pop()(request) if is_own and refusals else request.forward()

    refusals = [error(403, "AccessDenied")] * 5
    with site.following():
        proxy.otherwise = expire
        follow = f"backup --to s3://{BUCKET}/expired --unencrypted --follow --every 1s"
        message = site.call(follow, code=2)
        assert "start the job again" in message
        wait_until("five writes are refused", lambda: not refusals)
        site.sell_until_backed_up()
    assert site.verify()["bases"] == 1


def test_status_names_a_backup_that_has_stopped(site: Site) -> None:
    def report(age: timedelta, **pace: int) -> None:
        notice = {"cluster_id": cluster_id, "from": (now() - age).isoformat(), **pace}
        Client(url, timeout=60).request("POST", "/admin/v1/backup/stored", notice, key="notice")

    def findings() -> str:
        return "; ".join(finding["what"] for finding in site.call("status")["sale_findings"])

    with dev_node(site.binary, "--shards=1") as url:
        site.env["HOLDFAST_URL"] = url
        cluster_id = site.call("status")["cluster_id"]
        report(timedelta(days=30))
        assert "nothing to act on" not in site.shell("holdfast status")
        assert findings() == "the last backup is 30 d old"
        report(timedelta(days=8), every_ms=10_000)
        assert findings() == "the last backup is 8 d old"
        report(timedelta(hours=3), every_ms=3_600_000)
        site.back_up()
        assert findings() == "the next file of `backup --follow` is 2 h overdue"
        with site.following():
            wait_until("the finding ends", lambda: not findings())


def test_verify_reads_a_small_file_once_and_does_not_count_its_own_time(
    site: Site, proxy: FaultProxy
) -> None:
    def note_time(request: Request) -> Response:
        times.append(now())
        return request.forward()

    with site.following():
        site.sell_until_backed_up()
    site.back_up()
    times: list[datetime] = []
    proxy.actions, proxy.otherwise = [], note_time
    state = site.verify()["restores"]
    age = max(timedelta(0), times[0] - time_of(state["from"]))
    assert timedelta(milliseconds=state["age_ms"]) <= age
    # The replay reads the newest base again.
    assert proxy.actions.count("get") == len(site.objects(".age")) + 1


def test_restore_says_how_much_is_missing_before_until(site: Site) -> None:
    base = site.back_up()
    restore = f"restore {site.url} -i backup.key --closed --until"
    assert "--until" not in site.shell(f"holdfast {restore} {base['to']} --to exact 2>&1")
    late = (time_of(base["from"]) + timedelta(hours=3)).isoformat()
    last = site.shell(f"holdfast {restore} {late} --to late 2>&1").split("warning: ")[-1]
    assert "the last 3 h before --until" in last and "future" in last
    assert site.call(f"{restore} {late} --to json")["backup"]["missing_ms"] == 3 * 3_600_000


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
    def delay_small_base(request: Request) -> Response | None:
        is_delayed = request.action == "put" and ".base" in request.key
        return request.forward() if not is_delayed or is_taken.wait(120) else None

    is_taken, proxy.otherwise = threading.Event(), delay_small_base
    with ThreadPoolExecutor() as pool:
        late = pool.submit(site.back_up, code=2)
        wait_until("the first job uploads", lambda: "put" in proxy.actions)
        winner = site.back_up(f"--url {large_node}")
        is_taken.set()
        assert "cluster" in late.result()
    assert [f"s3://{BUCKET}/{key}" for key in site.objects(".age")] == [winner["file"]]


def test_wrong_key_is_named_and_a_changed_key_needs_both(site: Site) -> None:
    site.back_up()
    old, site.public_key = site.public_key, site.make_key("new.key", "-pq")
    assert "--identity" in site.verify("", code=1)
    assert old[:16] in site.verify("-i new.key", code=1)
    assert "another key" in site.call(f"restore {site.url} -i new.key --closed --to copy", code=2)
    assert not (site.folder / "copy").exists()
    assert "--encrypt-to" in site.call(f"backup --to {site.url} --unencrypted", code=2)
    site.back_up()
    assert old[:16] in site.verify("-i new.key", code=1)
    assert site.verify("-i new.key -i backup.key")["bases"] == 2


def test_base_that_is_damaged_inside_replaces_no_other(site: Site, proxy: FaultProxy) -> None:
    def store_changed(request: Request) -> Response:
        response, stored = request.forward(), bytearray(request.body)
        # The upload reads the last 4 KiB back.
        stored[-5000] ^= 1
        site.s3.call("PUT", request.key, bytes(stored))
        return response

    for item in "a", "b":
        wish = {"total": 1, "metadata": {"text": secrets.token_hex(2000)}}
        client = Client(site.env["HOLDFAST_URL"], timeout=60)
        client.request("PUT", f"/v1/items/{site.prefix}{item}", wish, key=site.prefix)
    whole, proxy.faults["put"] = site.back_up()["file"], [store_changed]
    assert "damaged" in site.back_up("--keep 1ms", code=4)
    assert site.call(f"backup verify {whole} -i backup.key")["ok"]
    site.back_up("--keep 1ms")
    assert [Path(key).suffix for key in site.objects()] == [".age", ".sha256"]


def test_damage_inside_a_base_is_found_with_and_without_the_private_key(site: Site) -> None:
    site.back_up()
    [key] = site.objects(".age")
    whole = site.s3.call("GET", key)
    site.s3.call("PUT", key, whole[:-1] + bytes([whole[-1] ^ 1]))
    assert "damaged" in site.verify("--no-decrypt", code=1)
    assert "damaged" in site.verify(code=1)
    site.s3.call("PUT", key, whole[:-1])
    assert "cut" in site.verify("--no-decrypt", code=1)


@pytest.mark.parametrize("name", ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"])
def test_wrong_credential_is_named(site: Site, name: str) -> None:
    site.env[name] = "wrong"
    assert name in site.back_up("--follow", code=2)
    assert name in site.verify(code=1)


def test_bucket_needs_a_key_or_the_choice_of_none(site: Site, proxy: FaultProxy) -> None:
    for job in "", "--follow":
        refusal = site.call(f"backup --to {site.url} {job}", code=2)
        assert "--encrypt-to" in refusal and "--unencrypted" in refusal
    assert "cannot be used with" in site.back_up("--unencrypted", code=2)
    assert not proxy.actions
    site.call(f"backup --to {site.url} --unencrypted")
    assert site.verify("")["bases"] == 1


def test_wrong_bucket_or_region_is_named(site: Site, proxy: FaultProxy) -> None:
    assert "NoSuchBucket" in site.call("backup --to s3://misspelt/shop --unencrypted", code=2)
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
    settings = (ROOT / "docs/operating/backup.md").read_text().split("```ini\n")[1].split("```")[0]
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
    section = (ROOT / "docs/reference/backups.md").read_text().split("## Encryption")[1]
    encrypt, decrypt = re.findall(r"(?s)```sh\n(.*?)```", section)
    site.sell()
    site.shell("rm backup.key\n" + encrypt)
    site.shell(f"grep -r {BUYER} encrypted", code=1)
    site.shell("cd encrypted; sha256sum -c *.sha256")
    site.call("restore encrypted -i backup.key --closed --to copy")
    site.shell(f"{decrypt}grep -rq {BUYER} encrypted")


@pytest.mark.parametrize(("version", "sold"), [(5, 57), (6, 105)])
def test_released_plain_backup_restores_from_a_bucket(site: Site, version: int, sold: int) -> None:
    for file in (ROOT / f"tests/formats/backup-v{version}").iterdir():
        site.s3.call("PUT", f"{site.prefix}/{file.name}", file.read_bytes())
    assert site.verify("")["restores"]["sold"] == sold
    site.call(f"restore {site.url} --closed --to copy")
