"""Checks the alert rules and the Grafana dashboard with promtool and against a real node."""

import json
import re
import subprocess
import time
from collections import defaultdict
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from urllib.error import HTTPError
from urllib.request import urlopen

import pytest
from holdfast import Client, Held

ROOT = Path(__file__).parent.parent.parent
ALERTS = ROOT / "docs/deploy/alerts.yml"
UNIT_TESTS = Path(__file__).with_name("alerts_test.yml")
DASHBOARD = json.loads((ROOT / "docs/deploy/grafana.json").read_text())
RULES = {rule.split()[0]: rule for rule in ALERTS.read_text().split("- alert: ")[1:]}
TARGETS = {
    f"{panel['title']} {target['refId']}": target
    for panel in DASHBOARD["panels"]
    for target in panel.get("targets", [])
}
QUERIES = {
    **RULES,
    **{name: f"{each['expr']} {each.get('legendFormat', '')}" for name, each in TARGETS.items()},
    **{each["label"]: each["query"] for each in DASHBOARD["templating"]["list"]},
}
SELLING_PATHS = {
    operation["operationId"]: path
    for path, methods in json.loads((ROOT / "docs/openapi.json").read_text())["paths"].items()
    for operation in methods.values()
    if {"token": ["sell"]} in operation.get("security", []) and "x-same-as" not in operation
}

SERIES = re.compile(r"\b(holdfast_\w+)(?:{(.*?)})?")
MATCHER = re.compile(r'(\w+)(?:=|!=|=~|!~)"(.*?)"')
# Prometheus adds these to every series.
TARGET_LABELS = {"job", "instance"}
# This gauge is published, so it keeps its label. `holdfast_log_sync_seconds` supersedes it.
KNOWN_LINT = (
    'holdfast_log_sync_duration_seconds non-summary metrics should not have "quantile" label'
)
HEALTHY = {
    "holdfast_failures_tolerated": 1,
    "holdfast_shard_leading": 1,
    "holdfast_shard_paused": 0,
    "holdfast_invariant_failures": 0,
    "holdfast_backup_age_seconds": 60,
}
# The next sample of `up` and of the node's own metrics, and then the value of each tile.
OUTAGES: dict[str, tuple[str, str | None, list[int | None]]] = {
    "none": ("1", None, [0, 1, 0, 0, 60]),
    "every node is down": ("0", "stale", [1, None, None, None, None]),
    "the targets are gone": ("stale", "stale", [None, None, None, None, None]),
}


@pytest.fixture(scope="module")
def scrape(
    binary: Path, start_cluster: Callable[..., list[str]], tmp_path_factory: pytest.TempPathFactory
) -> str:
    """The metrics of a node that has a certificate, a sale, a backup and its peers' clocks."""
    tls = tmp_path_factory.mktemp("tls")
    for verb in ("ca ca", "node ca --host 127.0.0.1 --to node"):
        subprocess.run([binary, "tls", *verb.split()], cwd=tls, check=True)
    [url, *_] = start_cluster(
        f"http.tls_cert={tls}/node/node.pem", f"http.tls_key={tls}/node/node.key"
    )
    client = Client(url, timeout=60)
    client.request("PUT", "/v1/items/x", {"total": 2}, key="create")
    placed = client.place("x", key="single")
    assert isinstance(placed, Held)
    client.confirm(placed.hold.id, key="pay")
    for path in SELLING_PATHS.values():
        # A refused call is timed too.
        with suppress(HTTPError):
            urlopen(url + re.sub("[{}]", "", path), b"{}", timeout=60).close()
    backups = tmp_path_factory.mktemp("backups")
    awaited = "holdfast_clock_offset_seconds{", "\nholdfast_backup_overdue_seconds "
    deadline = time.monotonic() + 60
    with subprocess.Popen([binary, "backup", "--to", backups, "--follow", "--url", url]) as job:
        try:
            while True:
                with urlopen(f"{url}/metrics", timeout=60) as response:
                    text: str = response.read().decode()
                if all(name in text for name in awaited) or time.monotonic() > deadline:
                    return text
                time.sleep(0.1)
        finally:
            job.kill()


def unknown_names(query: str, scrape: str) -> set[str]:
    """Returns the metrics, labels and label values of a query that the scrape lacks."""
    exported: dict[str, set[tuple[str, str]]] = defaultdict(set)
    for sample in filter(None, map(SERIES.match, scrape.splitlines())):
        exported[sample[1]].update(MATCHER.findall(sample[2] or ""))
    selectors = SERIES.findall(query)
    unknown = {metric for metric, _ in selectors} - exported.keys()
    labels = set(TARGET_LABELS)
    for metric, matchers in selectors:
        labels |= {label for label, _ in exported[metric]}
        for label, values in MATCHER.findall(matchers):
            if label not in TARGET_LABELS:
                unknown |= {v for v in values.split("|") if (label, v) not in exported[metric]}
    grouped = re.findall(r"\b(?:by|on|without|ignoring) ?\((.*?)\)", query)
    printed = re.findall(r"{{ ?(?:\$labels\.)?(\w+) ?}}", query)
    return unknown | (set(re.findall(r"\w+", " ".join(grouped + printed))) - labels)


def test_rules_pass_promtool_and_their_unit_tests() -> None:
    subprocess.run(["promtool", "check", "rules", ALERTS], check=True)
    subprocess.run(["promtool", "test", "rules", UNIT_TESTS], check=True)
    assert set(re.findall(r"- alertname: (\w+)", UNIT_TESTS.read_text())) == RULES.keys()


def test_panel_queries_are_valid_promql(tmp_path: Path) -> None:
    queries = [target["expr"].replace("$__rate_interval", "1m") for target in TARGETS.values()]
    rules = [{"record": f"query_{n}", "expr": query} for n, query in enumerate(queries)]
    (tmp_path / "rules").write_text(json.dumps({"groups": [{"name": "panels", "rules": rules}]}))
    subprocess.run(["promtool", "check", "rules", tmp_path / "rules"], check=True)


@pytest.mark.parametrize("outage", OUTAGES)
def test_tiles_are_green_only_when_nodes_report_health(tmp_path: Path, outage: str) -> None:
    up, metrics, values = OUTAGES[outage]
    labels = 'job="holdfast",instance="a"'
    series = [{"series": f"up{{{labels}}}", "values": f"1 {up}"}] + [
        {"series": f'{name}{{{labels},shard="0"}}', "values": f"{value} {metrics or value}"}
        for name, value in HEALTHY.items()
    ]
    checks, colours = [], []
    tiles = [panel for panel in DASHBOARD["panels"] if panel["type"] == "stat"]
    for tile, value in zip(tiles, values, strict=True):
        query = tile["targets"][0]["expr"].replace("$job", "holdfast")
        samples = [] if value is None else [{"labels": "{}", "value": value}]
        checks.append({"expr": query, "eval_time": "1m", "exp_samples": samples})
        # Grafana gives a tile without data the colour of the first step.
        base, *steps = tile["fieldConfig"]["defaults"]["thresholds"]["steps"]
        reached = [step for step in steps if value is not None and value >= step["value"]]
        colours.append([base, *reached][-1]["color"])
    test = {"interval": "1m", "input_series": series, "promql_expr_test": checks}
    (tmp_path / "test").write_text(json.dumps({"tests": [test]}))
    subprocess.run(["promtool", "test", "rules", tmp_path / "test"], check=True)
    assert set(colours) == {"green" if outage == "none" else "red"}


def test_documented_scrape_configuration_is_valid(tmp_path: Path) -> None:
    page = (ROOT / "docs/operating/monitoring.md").read_text()
    (tmp_path / "config").write_text(page.split("```yaml")[1].split("```")[0])
    subprocess.run(
        ["promtool", "check", "config", "--syntax-only", tmp_path / "config"], check=True
    )


def test_metrics_pass_the_linter(scrape: str) -> None:
    command = ["promtool", "check", "metrics"]
    lint = subprocess.run(command, input=scrape, capture_output=True, text=True, check=False)
    assert set((lint.stdout + lint.stderr).splitlines()) == {KNOWN_LINT}


@pytest.mark.parametrize("name", QUERIES)
def test_query_names_only_exported_metrics_and_labels(scrape: str, name: str) -> None:
    assert not unknown_names(QUERIES[name], scrape)


def test_latency_panel_shows_every_call_that_sells() -> None:
    routes = dict(MATCHER.findall(TARGETS["Request, p99 A"]["expr"]))["route"]
    assert set(routes.split("|")) == SELLING_PATHS.keys()


def test_misspelled_names_are_noticed(scrape: str) -> None:
    query = 'sum by (shrd) (holdfast_units{state=~"held|gone"}) + holdfast_unit {{ $labels.peer }}'
    assert unknown_names(query, scrape) == {"shrd", "gone", "holdfast_unit", "peer"}


@pytest.mark.parametrize("name", RULES)
def test_alert_links_to_its_section_of_the_manual(name: str) -> None:
    [(page, anchor)] = re.findall(r"runbook_url: (docs/.*)#(.*)", RULES[name])
    headings = re.findall(r"(?m)^#+ (.*)", (ROOT / page).read_text())
    assert anchor in [heading.lower().replace(" ", "-") for heading in headings]
    if name.startswith("HoldfastBackup"):
        assert anchor == "backups"
    else:
        assert name.lower() == "holdfast" + anchor.replace("-", "")
