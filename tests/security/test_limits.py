"""Tests the resource limits of steps. Each test step's usage is bounded, so a broken limit fails the test without
harming the machine."""

import json
import subprocess

import pytest

from tests.harness import AS_ROOT, services

LIMITS = "memory=64MiB,cpus=0.5,pids=32,disk=32MiB"
FILL = "for i in $(seq 40); do head -c 8000000 /dev/zero >>{}; sleep 0.05; done"
FEW_FILES = {"ulimits": {"nofile": 24}}
HOGS = {
    "leak": ({"run": "head -c 500000000 /dev/zero | tail >/dev/null"}, "oom_killed", "memory: 64MiB"),
    "processes": ({"run": "for i in $(seq 300); do sleep 9 & done"}, "failed", "pids: 32"),
    "disk": ({"run": FILL.format("/file")}, "error", "disk: 32MiB"),
    "flood": ({"run": "yes $(seq 99) | head -c 200000000", "output_max": "64KiB"}, "passed", "output_max: 64KiB"),
}
WORK = {
    "name": "neighbour",
    "run": "head -c 300000000 /dev/zero | sha256sum | sed 's/^/sum=/' >>$LONGSHORE_OUTPUT",
    "resources": {"cpus": 1},
    "for_each": {"range": 1},
}


def neighbour(longshore, *others):
    ended = longshore.run(WORK, *others, flags=["--slots", 2, "--host-cpus", 2, "--default-limits", LIMITS])
    (record,) = longshore.results("neighbour")
    return ended, record


@pytest.mark.parametrize("hog", HOGS)
def test_a_hog_ends_with_its_limit_and_its_neighbour_goes_on(longshore, record_property, hog):
    """The operator's limits hold, and are named | a hog beside a step that computes"""
    step, outcome, limit = HOGS[hog]
    _, alone = neighbour(longshore)
    ended, beside = neighbour(longshore, step)
    assert ended.outcome() == outcome
    assert f"it hit its limit `{limit}`" in ended.text
    assert limit in longshore.call("show", "last")[1]
    assert limit.split(":")[0] in [hit["limit"] for hit in ended.observed()["limits"]]
    assert (beside["outcome"], beside["values"]) == ("passed", alone["values"])
    growth = beside["seconds"] / alone["seconds"] - 1
    record_property("seen", f"{outcome}, `{limit}`; neighbour {growth:+.0%}")
    assert growth < 5


@pytest.mark.parametrize(
    ("script", "limit"),
    [
        ("head -c 500000000 /dev/zero | tail | cat >/dev/null", "memory: 64MiB"),
        ("(for i in $(seq 300); do sleep 9 & done) || true", "pids: 32"),
        ("timeout 10 sh -c 'while :; do :; done' || true", "cpus: 0.1"),
    ],
    ids=["memory", "pids", "cpus"],
)
def test_a_limit_that_the_command_survives_changes_no_outcome(longshore, script, limit):
    """A limit that was hit is named | a command that survives it"""
    resources = {"cpus": 0.1} if "cpus" in limit else {}
    ended = longshore.run({"run": script, "resources": resources}, flags=["--default-limits", LIMITS])
    assert ended.outcome() == "passed" and f"it hit its limit `{limit}`" in ended.text


@pytest.mark.parametrize(
    "step",
    [
        {"run": FILL.format("/cache/file"), "caches": [{"key": "filled", "path": "/cache"}]},
        {"run": "exec 3>/tmp/file; rm /tmp/file; " + FILL.format("&3").replace(">>", ">"), "user": "1234"},
        {"run": FILL.format("/tmp/$i")},
        {"run": "for i in $(seq 40); do mkdir d; cd d; done; " + FILL.format("f"), "resources": FEW_FILES},
    ],
    ids=["a cache", "a deleted file", "many files", "a deep tree"],
)
def test_all_that_is_written_counts(longshore, step):
    """`disk` counts all that a step writes | 320 MB under 32 MiB, into"""
    ended = longshore.run(step | {"resources": {"disk": "32MiB"} | step.get("resources", {})})
    assert ended.outcome() == "error" and "`disk: 32MiB`" in ended.steps["s"]["outcome"]["reason"]


def test_what_others_have_written_does_not_count(longshore):
    """`disk` counts only the step's own | its parent's 100 MB, 100 MB in memory, files written again and again"""
    parent = {"name": "parent", "run": "head -c 100000000 /dev/zero >/large"}
    script = "cp /large /memory; for i in $(seq 10); do head -c 20000000 /large >/own; sleep 0.15; done"
    child = {"from": "parent", "run": script, "resources": {"disk": "32MiB", "tmpfs": {"/memory": "128MiB"}}}
    ended = longshore.run(parent, child)
    assert (ended.outcome(), ended.observed()) == ("passed", {})


@pytest.mark.short
def test_a_step_gets_no_more_than_the_maximum(longshore):
    """The maximum holds | a step, and a service, that ask for more; one that asks for nothing"""
    service = {"name": "db", "image": "longshore-test/busybox:latest", "resources": {"pids": 65}}
    ended = longshore.run(
        {"run": "true", "resources": {"memory": "1GiB"}},
        {"name": "served", "run": "true", "services": [service]},
        {"name": "silent", "run": "echo has $(cat /sys/fs/cgroup/pids.max /sys/fs/cgroup/pids/pids.max 2>&-)"},
        flags=["--max-limits", "memory=128MiB,pids=64"],
    )
    assert [ended.outcome(step) for step in ("s", "served", "silent")] == ["error", "error", "passed"]
    assert "the step has `memory: 1GiB`, and this host allows at most `memory: 128MiB`" in ended.text
    assert "the service `db` has `pids: 65`" in ended.text and "has 64" in ended.text


def test_without_a_setting_steps_go_before_worker_and_engine(longshore):
    """Steps cannot starve their host | no setting: their OOM score, and their share of its processes"""
    script = "echo $(cat /proc/self/oom_score_adj /sys/fs/cgroup/pids.max /sys/fs/cgroup/pids/pids.max 2>&-)"
    longshore.run({"run": script}, flags=["--slots", 4])
    score, pids = map(int, longshore.ok("logs", "last", "s").split()[-2:])
    with open("/proc/sys/kernel/pid_max") as most:
        assert score == 1000 and 4096 <= pids < int(most.read()) / 4


def test_defaults_take_no_room(longshore):
    """The maximum holds | but two steps that get it by default run side by side"""
    step = {
        "caches": [{"key": longshore.home.name + longshore.env["LONGSHORE_PREFIX"], "path": "/c"}],
        "timeout": "60s",
    }
    meet = "touch /c/{}; until [ -e /c/{} ]; do sleep 0.1; done"
    steps = [step | {"name": own, "run": meet.format(own, other)} for own, other in ["ab", "ba"]]
    ended = longshore.run(*steps, flags=["--slots", 2, "--host-cpus", 1, "--max-limits", "cpus=1"])
    assert [ended.outcome(step) for step in "ab"] == ["passed"] * 2


def test_without_a_setting_a_step_is_ended_when_it_has_filled_a_disk(longshore):
    """Steps cannot starve their host | no setting: a step fills a disk of 400 MB that has its cache"""

    def engine(path, *more):
        curl = [
            "curl",
            "-fsS",
            "--unix-socket",
            services.engine().removeprefix("unix://"),
            "-H",
            "Content-Type: application/json",
        ]
        return subprocess.check_output([*curl, *more, f"http://engine/volumes{path}"], text=True)

    def volumes():
        return {volume["Name"] for volume in json.loads(engine(""))["Volumes"] or [] if "cache" in volume["Name"]}

    step, before = {"caches": [{"key": longshore.env["LONGSHORE_PREFIX"], "path": "/c"}]}, volumes()
    longshore.run(step | {"run": "true"})
    (name,) = volumes() - before
    disk = longshore.home / "disk"
    subprocess.run(["mke2fs", "-qt", "ext4", "-m0", disk, "400M"], check=True)
    device = subprocess.check_output([*AS_ROOT, "losetup", "--find", "--show", disk], text=True).strip()
    try:
        engine(f"/{name}", "-XDELETE")
        engine("/create", "-d", json.dumps({"Name": name, "DriverOpts": {"type": "ext4", "device": device}}))
        fill = "[ $LONGSHORE_ATTEMPT != 1 ] || { head -c 500000000 /dev/zero >/c/file || sleep 250; }"
        first, _ = longshore.run(step | {"run": fill}).steps["s"]["attempts"]
        assert "had nearly filled its host's disk" in first["outcome"]["reason"]
    finally:
        subprocess.run([*AS_ROOT, "losetup", "--detach", device], check=True)
        engine(f"/{name}", "-XDELETE")


@pytest.mark.short
def test_sudo_works_only_where_it_is_asked_for(longshore, tools):
    """No step gains privileges unasked | sudo without and with `sudo: true`, also in the container of the other"""
    step = {"user": "dev", "run": 'test "$(sudo id -u)" = 0'}
    ended = longshore.run(step | {"name": "with", "image": tools, "sudo": True}, step | {"from": "with"})
    assert (ended.outcome("with"), ended.outcome()) == ("passed", "failed")
    assert "`sudo` works only in a step with `sudo: true`" in ended.text
