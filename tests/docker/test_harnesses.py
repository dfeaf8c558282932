"""swebench, mini-swe-agent and SWE-ReX, unchanged: on an Engine, and on two hosts whose coordinator is killed."""

import json
import subprocess
from pathlib import Path

import pytest

from tests.harness import ADMIN, SCALE, docker, host_image, services, until
from tests.harness.environments import environment, python_of

AGENTS = Path(__file__).with_name("agents.py")
COUNT = 8 * SCALE
IMAGE = "longshore-test/task:latest"
QUIET = {"HF_HUB_OFFLINE": "1", "HF_HUB_DISABLE_TELEMETRY": "1", "LITELLM_LOCAL_MODEL_COST_MAP": "True"}

PREPARE = """
mkdir -p /testbed /usr/local/bin; cd /testbed; echo old >value
git init -q; git add value; git -c user.name=test -c user.email=test commit -qm first
printf '#!/bin/sh\nPYTHONPATH=/rex exec python3 -m swerex.server "$@"' >/usr/local/bin/swerex-remote
chmod +x /usr/local/bin/swerex-remote; python3 -m compileall -q /rex; swerex-remote --version
"""
EVALUATE = """#!/bin/bash
set -uxo pipefail
cd /testbed
: '>>>>> Start Test Output'
python3 -c 'print("PASSED" if open("value").read() == "right\\n" else "FAILED", "test_value")'
: '>>>>> End Test Output'
"""


@pytest.fixture(scope="module")
def task_image(tmp_path_factory):
    source = docker("create", "--user", "root", host_image("sandbox"), "sh", "-ec", PREPARE)
    docker("cp", *environment("docker-rex").glob("lib/*/site-packages"), f"{source}:/rex")
    for library in ("libgcc_s.so.1", "librt.so.1", "libpthread.so.0", "libdl.so.2"):  # pydantic's wheel links them
        docker("cp", "--follow-link", next(Path("/usr/lib").glob(f"*-linux-gnu/{library}")), f"{source}:/usr/lib/")
    docker("start", "--attach", source)
    docker("commit", source, IMAGE)
    docker("rm", source)
    saved = tmp_path_factory.mktemp("image") / "task.tar"
    docker("save", "--output", saved, IMAGE)
    docker("load", "--input", saved, engine=services.engine(2))


@pytest.fixture
def on_both(fleet, task_image):
    """Returns what `run` returns on the Engine, after checking that it returns the same on the fleet."""

    def compare(run):
        how = {"cwd": fleet.home, "env": fleet.env | QUIET | {"HOME": str(fleet.home)}, "text": True}
        expected = run([], lambda: None, how)
        if left := docker("ps", "--all", "--quiet").split():
            # The Engine refuses this for a container that it is already removing.
            subprocess.run(["docker", "--host", services.engine(), "rm", "--force", *left], check=False)
        until("the Engine has removed the containers", lambda: not docker("ps", "--all", "--quiet"))
        for engine in (services.engine(), services.engine(2)):
            fleet.worker(ADMIN, "--docker", engine, "--host-memory", f"{COUNT // 2}GiB")
        assert run([fleet.binary, "docker", "--ignore-cap", "SYS_ADMIN", "--"], fleet.kill_coordinator, how) == expected
        assert fleet.json("sandbox", "ls") == []
        steps = [fleet.json("show", it["run"])[0]["steps"][0] for it in fleet.sandbox_runs("--limit", COUNT)]
        assert len({attempt.get("worker") for step in steps for attempt in step["attempts"]} - {None}) == 2
        return expected

    return compare


def test_swebench_resolves_the_same_instances(fleet, on_both):
    common = {"image": IMAGE, "repo": "test/value", "version": "1", "eval_script": EVALUATE, "PASS_TO_PASS": []}
    common |= {"FAIL_TO_PASS": ["test_value"], "log_parser": "parse_log_pytest", "eval_type": "pass_and_fail"}
    rows = [common | {"instance_id": f"value-{number:02}"} for number in range(COUNT)]
    patches = [f"--- a/value\n+++ b/value\n@@ -1 +1 @@\n-old\n+{new}\n" for new in ("right", "wrong")]
    answers = [row | {"model_name_or_path": "m", "model_patch": patches[n % 2]} for n, row in enumerate(rows)]
    fleet.write(".", {"tasks.json": json.dumps(rows), "answers.json": json.dumps(answers)})

    def run(prefix, fault, how):
        name = "fleet" if prefix else "engine"
        command = [*prefix, python_of("docker-harnesses"), "-m", "swebench.harness.run_evaluation", "--run_id", name]
        command += ["--dataset_name", "tasks.json", "--predictions_path", "answers.json", "--max_workers", str(COUNT)]
        with subprocess.Popen(command, **how) as process:
            until(
                "a patch is copied",
                lambda: process.poll() is not None or any(fleet.home.glob(f"logs/*/{name}/*/*/eval.sh")),
            )
            fault()
        report = json.loads((fleet.home / f"m.{name}.json").read_text())
        return [report[key] for key in ("resolved_ids", "unresolved_ids", "error_ids", "unstopped_containers")]

    ids = [row["instance_id"] for row in rows]
    assert on_both(run) == [ids[::2], ids[1::2], [], []]


@pytest.mark.parametrize("agent", ["mini", "rex"])
def test_an_agent_sees_the_same(on_both, agent):
    def run(prefix, fault, how):
        command = [*prefix, python_of("docker-harnesses"), AGENTS, agent, IMAGE, str(COUNT)]
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, **how) as process:
            assert "halfway\n" in process.stdout
            fault()
            process.stdin.close()
            [results] = [line.removeprefix("results ") for line in process.stdout if line.startswith("results ")]
        return json.loads(results)

    assert len(on_both(run)) == COUNT
