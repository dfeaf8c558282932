"""The tests of this directory's pipelines. They run for each way to start Longshore, which a module gives as `way`."""

import hashlib
import json

from .machine import CHECKOUT

MIB = 1 << 20
# The Engine cannot remove a memory limit, so the worker raises it to more than any machine has.
EXBIBYTE = 1 << 60
ENFORCED = "docker-default (enforce)"


class Run:
    """A run that has ended. No step may have a second attempt, which would hide a fault in the first."""

    def __init__(self, way, code=0, run="last"):
        way.longshore(f"watch {run}", code)
        self.steps = {it["step"]: it for it in json.loads(way.longshore(f"--output json show {run}"))["steps"]}
        assert {(len(it["attempts"]), len(it.get("remakes", []))) for it in self.steps.values()} == {(1, 0)}

    def attempt(self, step):
        return self.steps[step]["attempts"][0]

    def outcome(self, step):
        return self.steps[step]["outcome"]["kind"]

    def value(self, step, name):
        return self.steps[step]["outputs"]["values"][name]

    def containers(self, *steps):
        return len({self.attempt(step)["container"] for step in steps})

    def mib(self, step, measure):
        return self.attempt(step)["usage"][measure] / MIB


class Way:
    """`prefix` makes a command run as the user of that way."""

    def __init__(self, guest, prefix):
        self.guest, self.prefix = guest, prefix

    def longshore(self, arguments, code=0):
        return self.guest.run(f"{self.prefix} longshore {arguments}", code)

    def submit(self, name):
        self.longshore(f"submit {CHECKOUT}/tests/kernel/{name}.yaml")

    def run(self, name, code=0):
        self.submit(name)
        return Run(self, code)


class Pipelines:
    def test_a_chain_in_one_container_and_through_a_snapshot(self, way):
        run = way.run("chain")
        assert run.value("first", "profile") == ENFORCED
        assert (run.containers("first", "reused"), run.containers("reused", "new")) == (1, 2)
        way.longshore("get last new -o /tmp/chain")
        assert way.guest.run("cat /tmp/chain/steps; rm -r /tmp/chain").split() == ["first", "reused", "new"]

    def test_a_fan_out(self, way):
        run, children = way.run("fan-out"), [f"child[n={n}]" for n in range(1, 7)]
        assert [run.value(child, "files") for child in children] == [f"{n} parent" for n in range(1, 7)]
        assert run.containers(*children) < len(children)
        assert {run.value(child, "profile") for child in children} == {ENFORCED}
        assert len({run.value(child, "mounts") for child in children}) == 1
        # Both ways must keep layers of their own. The name is removed, so that the next way makes its own snapshot.
        name = run.attempt("parent")["snapshot"].replace("/", "+")
        way.guest.run(
            f"docker run --rm --network none -v longshore-layers:/store busybox:latest rm /store/names/{name}"
        )

    def test_a_kill_for_memory_is_the_outcome_of_that_step_alone(self, way):
        run = way.run("memory-kill", code=1)
        assert [run.outcome(step) for step in ("killed", "survives", "fails")] == ["oom_killed", "passed", "failed"]
        assert run.value("survives", "status") == "137"
        assert run.containers("survives", "fails") == 2

    def test_new_and_reused_containers_have_the_same_limits(self, way):
        run = way.run("limits")
        assert run.containers("none-new", "tight-reused", "more-pids", "more-memory", "more-cpus", "only-memory") == 1
        assert run.containers("tight-new", "none-reused") == 1
        share = int(run.value("none-new", "limits").split()[0])
        assert 512 <= share < 4194304
        # pids.max, memory.max, memory.swap.max and cpu.max
        expected = {
            "tight-new": f"20 {64 * MIB} 0 50000 100000",
            "tight-reused": f"20 {64 * MIB} 0 50000 100000",
            "more-pids": f"5000 {64 * MIB} 0 50000 100000",
            "more-memory": f"5000 {128 * MIB} 0 50000 100000",
            "more-cpus": f"5000 {128 * MIB} 0 75500 100000",
            "only-memory": f"{share} {128 * MIB} 0 max 100000",
            "none-new": f"{share} max max max 100000",
            "none-reused": f"{share} {EXBIBYTE} {EXBIBYTE} max 100000",
        }
        assert {step: run.value(step, "limits") for step in expected} == expected

    def test_peak_memory_is_that_of_one_whole_command_without_the_page_cache(self, way):
        run = way.run("peak-memory")
        assert run.containers("processes", "page-cache", "shm", "idle") == 1
        assert 40 <= run.mib("processes", "max_rss_bytes") <= 50
        assert 120 <= run.mib("processes", "peak_memory_bytes") <= 135
        assert int(run.value("page-cache", "cached")) >= 90 * MIB
        assert 1 <= run.mib("page-cache", "peak_memory_bytes") <= 10
        assert 50 <= run.mib("shm", "peak_memory_bytes") <= 60
        assert run.mib("idle", "peak_memory_bytes") <= 10

    def test_a_service(self, way):
        run = way.run("service")
        assert run.value("none", "limit") == run.value("bridge", "limit") == str(48 * MIB)

    def test_an_allow_list_without_the_proxy(self, way):
        run = way.run("network")
        observed = run.attempt("allow")["observed"]
        assert (observed["reached"], observed["refused"]) == (["guest:7420"], ["guest:7421"])
        assert run.containers("allow", "none") == 1

    def test_a_container_inside_a_step_uses_the_allow_list(self, way):
        assert way.run("docker").value("inside", "limit") == str(48 * MIB)

    def test_the_services_of_a_sandbox_reach_each_other_and_the_allow_list(self, way):
        file = f"{CHECKOUT}/tests/kernel/compose.yaml"
        box = way.longshore(f"sandbox create --compose {file} --memory 64MiB --network guest")
        assert way.longshore(f"sandbox exec {box} -- wget -qO- http://web/hostname") == "web"
        way.longshore(f"sandbox exec {box}-web -- wget -qO- http://guest:7420/readyz")
        assert way.longshore(f"sandbox exec {box}-web -- cat /proc/self/attr/current") == ENFORCED
        way.longshore(f"sandbox rm {box}")
        Run(way, 130, json.loads(way.longshore("--output json ls --sandboxes --limit 1"))["run"])

    def test_a_secret(self, way):
        way.longshore("secret set WORD <<<open-sesame")
        way.longshore("secret set KEY <<<skeleton-key")
        expected = hashlib.sha256(b"open-sesame skeleton-key\n").hexdigest()
        assert way.run("secret").value("use", "hash") == f"{expected}  -"
        assert way.longshore("logs last use") == "got *** and ***"

    def test_a_cancel(self, way):
        way.submit("cancel")
        way.guest.until(f"{way.prefix} longshore logs last wait | grep -x waiting")
        way.longshore("cancel last")
        assert Run(way, 130).outcome("wait") == "cancelled"
        assert way.longshore("logs last cleanup") == "after TERM"
