"""The integration tests of Docker's SDK for Python. Each one that passes on an Engine must pass behind
`longshore docker`, or be refused by a name that the reference lists as missing.

With `-s`, this prints the table of counts that the reference has.
"""

import os
import re
import subprocess
from collections import defaultdict
from xml.etree import ElementTree

from tests.harness import ADMIN, BUSYBOX, ROOT, docker, services
from tests.harness.environments import environment

FILES = ["api_container_test", "api_exec_test", "api_healthcheck_test", "models_containers_test"]
REFERENCE = ROOT / "docs/reference/docker.md"

# Some of the tests allow a container only a second or two.
TRIES = 3

# The tests use these parts of Alpine, whose programs are BusyBox's too.
ALPINE = "mkdir -p /var/opt /mnt; echo postgres:x:70:70::/:/bin/sh >>/etc/passwd"

# The words that name a refused setting, or a refused route.
REFUSAL = r"Longshore does not serve [^;\n]*|\S+ is not supported by Longshore"


def run_once(tests, host, folder):
    """Returns `None` for each test that has passed, and the error of each other one."""
    sdk, report = environment("docker-sdk"), folder / "report.xml"
    command = [
        sdk / "bin/pytest",
        "-p",
        "no:cacheprovider",
        "--timeout=120",
        f"--rootdir={sdk}",
        f"--junitxml={report}",
    ]
    # A test that its authors expect to fail counts as failed, with its error.
    command += ["--runxfail", "-vv", "--tb=short", *(sdk / "tests/integration" / test for test in tests)]
    env = os.environ | {"DOCKER_HOST": host, "DOCKER_CONFIG": str(folder), "TMPDIR": str(folder), "PYTHONPATH": ""}
    with (folder / "sdk.log").open("a") as log:
        assert subprocess.run(command, cwd=folder, env=env, stdout=log, check=False).returncode in (0, 1)
    if left := docker("ps", "--all", "--quiet", engine=host).split():
        docker("rm", "--force", "--volumes", *left, engine=host)
    results = {}
    for case in ElementTree.parse(report).iter("testcase"):
        module, group = case.get("classname").split(".")[-2:]
        errors = [part.get("message") for part in case if part.tag in ("failure", "error", "skipped")]
        results[f"{module}.py::{group}::{case.get('name')}"] = "\n".join(errors) or None
    return results


def run(tests, host, folder, is_final):
    results = run_once(tests, host, folder)
    for _ in range(TRIES - 1):
        if again := [test for test, error in results.items() if error and not is_final(error)]:
            results |= run_once(again, host, folder)
    return results


def explanation(error):
    """The listed name by which a test was refused, if any."""
    missing = REFERENCE.read_text().split("## What is missing")[1].split("\n## ")[0]
    refusals = "\n".join(re.findall(REFUSAL, error))
    names = [name for name in re.findall(r"[`*]([\w/ ]+)[`*][,| ]", missing) if re.search(rf"\b{name}\b", refusals)]
    return next(iter(names), None)


def test_what_passes_on_an_engine_passes_or_is_refused_by_name(fleet):
    source = docker("create", BUSYBOX, "sh", "-ec", ALPINE)
    docker("start", "--attach", source)
    docker("commit", "-c", 'CMD ["sh"]', source, "alpine:3.10")
    docker("tag", "alpine:3.10", "alpine")
    docker("rm", source)
    on_engine = run([f"{file}.py" for file in FILES], services.engine(), fleet.home, lambda *_: False)
    docker("network", "prune", "--force")
    docker("volume", "prune", "--all", "--force")
    passed = [test for test, error in on_engine.items() if error is None]
    assert len(passed) > 0.8 * len(on_engine), on_engine

    # Some of the tests leave their containers running.
    fleet.worker(ADMIN, "--host-memory", "8GiB")
    by_result = defaultdict(list)
    for test, error in run(passed, fleet.serve("--reserve", "64MiB"), fleet.home, explanation).items():
        by_result["passed" if error is None else explanation(error)].append((test, error))
    wrong, ours = (by_result.pop(key, []) for key in (None, "passed"))
    print(*(f"on the Engine, {test}: {error[:200]}" for test, error in on_engine.items() if error), sep="\n")
    print(*(f"{name}: {', '.join(test for test, _ in tests)}" for name, tests in by_result.items()), sep="\n")
    print("| tests | pass on the Engine | of those, pass here | are refused by name |")
    print(f"| {len(on_engine)} | {len(passed)} | {len(ours)} | {sum(map(len, by_result.values()))} |")
    assert not wrong, "\n".join(f"{test}: {error}" for test, error in wrong)
