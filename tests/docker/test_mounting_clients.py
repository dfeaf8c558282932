"""Harnesses that hand files over through a bind mount, on an Engine and behind `longshore docker`.

SWE-bench Pro and Multi-SWE-bench are not run themselves: their tests make the same calls to Docker's SDK.
"""

import json
import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from docker import DockerClient

from tests.harness import ADMIN, TIMEOUT_S, docker, host_image, services, until
from tests.harness.environments import python_of

from .trees import described

IMAGE = "longshore-test/mounting:latest"
PREPARE = """
mkdir -p /app /home /workspace; cd /app; echo old >value; git init -q; touch /workspace/of-image
printf '%s' "$1" >/home/fix.patch; [ -e /usr/bin/python ] || ln -s "$(command -v python3)" /usr/bin/python
"""
PATCHES = [f"--- a/value\n+++ b/value\n@@ -1 +1 @@\n-old\n+{new}\n" for new in ("right", "wrong")] + ["no patch\n"]
PARSER = "import json, sys; json.dump({'passed': open(sys.argv[1]).read() == 'right\\n'}, open(sys.argv[2], 'w'))"
ENTRY = """cd /app; git apply -v /workspace/patch.diff
bash /workspace/run_script.sh >/workspace/stdout.log 2>/workspace/stderr.log
python /workspace/parser.py /workspace/stdout.log /workspace/output.json
"""


@pytest.fixture(scope="module", autouse=True)
def image():
    source = docker("create", "--user", "root", host_image("sandbox"), "sh", "-ec", PREPARE, "-", PATCHES[0])
    docker("start", "--attach", source)
    docker("commit", source, IMAGE)
    docker("rm", source)


@pytest.fixture
def on_both(fleet):
    """Returns what `run` returns for the Engine, after checking that it returns the same for the fleet."""

    def compare(run):
        expected = run(services.engine(), "engine")
        until("the Engine has removed its containers", lambda: docker("ps", "--all", "--quiet") == "")
        fleet.worker(ADMIN)
        assert run(fleet.serve("--reserve", "128MiB"), "fleet") == expected
        return expected

    return compare


def for_each_patch(evaluate):
    def run(host, name):
        client = DockerClient(host, timeout=TIMEOUT_S)
        with ThreadPoolExecutor() as pool:
            return list(pool.map(lambda n: evaluate(client, f"{name}/{n}", PATCHES[n]), range(len(PATCHES))))

    return run


def test_swe_bench_pro_reads_the_same_results(fleet, on_both):
    def evaluate(client, folder, patch):
        files = {"patch.diff": patch, "run_script.sh": "cat value; ls /workspace >&2", "parser.py": PARSER}
        workspace = fleet.write(folder, files | {"entryscript.sh": ENTRY})
        how = {"volumes": {str(workspace): {"bind": "/workspace", "mode": "rw"}}, "network_mode": "none"}
        command = ["-c", "bash /workspace/entryscript.sh"]
        box = client.containers.run(IMAGE, command, entrypoint="/bin/bash", detach=True, **how)
        code = box.wait()["StatusCode"]
        box.remove(force=True)
        return json.loads((workspace / "output.json").read_text())["passed"], code, described(workspace)

    assert [passed for passed, *_ in on_both(for_each_patch(evaluate))] == [True, False, False]


def test_multi_swe_bench_tests_the_mounted_patch_and_not_that_of_the_image(fleet, on_both):
    def evaluate(client, folder, patch):
        directory = fleet.write(folder, {"fix.patch": patch})
        volumes = {str(directory / "fix.patch"): {"bind": "/home/fix.patch", "mode": "rw"}}
        command = "bash -c 'cd /app; git apply /home/fix.patch 2>/dev/null; cat value'"
        box = client.containers.run(IMAGE, command, detach=True, volumes=volumes)
        output = b"".join(box.logs(stream=True, follow=True))
        box.remove()
        return output, described(directory)

    assert [output for output, _ in on_both(for_each_patch(evaluate))] == [b"right\n", b"wrong\n", b"old\n"]


def test_autogen_sees_the_same(fleet, on_both):
    def run(host, name):
        directory = fleet.write(name, {"given.txt": "given\n", "lib/other.sh": ""})
        command = [python_of("docker-autogen"), Path(__file__).with_name("autogen_client.py"), IMAGE, directory]
        printed = subprocess.check_output(command, env=fleet.env | {"DOCKER_HOST": host}, timeout=TIMEOUT_S)
        return [json.loads(line) for line in printed.splitlines()], described(directory)

    results, files = on_both(run)
    assert results == [[0, "given\n"], [0, "hello\n"], [3, "hello\nmade\n"], [0, "written\n"]]
    assert files["from_python.txt"][2] == b"MADE\n" and "given.txt" not in files
