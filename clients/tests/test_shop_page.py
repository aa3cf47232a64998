"""Runs the two examples of docs/guides/testing-a-shop.md, from the page's text."""

import os
import re
import subprocess
import sys

import pytest
from test_clients import ROOT

PAGE = (ROOT / "docs/guides/testing-a-shop.md").read_text()
# The file, the command, and its report of one passed test.
EXAMPLES = {
    "python": ("test_shop.py", [sys.executable, "-m", "pytest"], "1 passed"),
    "js": ("shop.test.mjs", ["node", "--test", "--test-reporter=tap"], "# pass 1"),
}


def run_example(language, project, **settings):
    name, command, _ = EXAMPLES[language]
    (project / name).write_text(re.search(f"```{language}\n(.*?)```", PAGE, re.DOTALL)[1])
    env = os.environ | {"PATH": f"{project / 'bin'}:{os.environ['PATH']}"} | settings
    env |= {"PYTHONPATH": str(ROOT / "clients/python")}
    return subprocess.run(
        command, cwd=project, env=env, capture_output=True, text=True, timeout=120
    )


@pytest.fixture
def project(binary, tmp_path):
    for folder in ["bin", "node_modules", "temporary"]:
        (tmp_path / folder).mkdir()
    (tmp_path / "bin/holdfast").symlink_to(binary)
    (tmp_path / "node_modules/holdfast-client").symlink_to(ROOT)
    return tmp_path


@pytest.mark.parametrize("language", EXAMPLES)
def test_example_passes_and_leaves_no_data(project, language):
    done = run_example(language, project, TMPDIR=str(project / "temporary"))
    assert done.returncode == 0 and EXAMPLES[language][2] in done.stdout, done.stdout + done.stderr
    assert list((project / "temporary").iterdir()) == []


@pytest.mark.parametrize("language", EXAMPLES)
def test_example_fails_at_once_if_the_node_cannot_start(project, language):
    done = run_example(language, project, TMPDIR=str(project / "bin/holdfast"))
    assert done.returncode != 0 and "did not start" in done.stdout, done.stdout + done.stderr
