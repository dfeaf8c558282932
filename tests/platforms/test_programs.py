"""Runs tests in Rust, which this machine has compiled, and the demo."""

import functools
import subprocess

import pytest

from tests.harness import ROOT

# A crate's directory, its test program, and a module of that program.
MODULES = [
    ("worker/docker", "engine", "contract"),
    ("protocol", "broker_contract", ""),
    *(("tests", "end_to_end", it) for it in ("pipelines", "cancel", "outputs", "rebuilds", "worker_restarts")),
    *(("tests", "end_to_end", it) for it in ("long_chains", "handover")),
    ("worker", "worker", "real_transfers"),
    ("longshore", "binary", "images"),
]

LEFT_OUT = [
    # These Debians have no gVisor.
    "under_runsc",
    # It tests when the worker decides to commit, which does not depend on the Engine.
    "::a_chain_of_a_thousand_steps_",
]

# These test what cannot happen on Podman.
LEFT_OUT_ON_PODMAN = [
    # Snapshots are always commits, and no container is reset (docs/reference/platforms.md).
    "contract::stacks::",
    "resets::",
    "::a_chain_of_own_layers_",
    # Podman does not report an OOM kill late, and does not remove a container whose network a service uses.
    "::an_oom_kill_is_known_although_the_containers_state_lacks_it",
    "::a_service_is_found_when_its_steps_container_is_gone",
]


@functools.cache
def build(crate, program):
    package = crate if crate == "longshore" else f"longshore-{crate.replace('/', '-')}"
    script = f". scripts/lib/common.sh; test_program {package} {program}"
    return subprocess.check_output(["bash", "-c", script], cwd=ROOT, text=True).strip()


@pytest.mark.sampled("debian")
@pytest.mark.parametrize(("crate", "program", "module"), MODULES, ids=[it[2] or it[1] for it in MODULES])
def test_module(guest, crate, program, module):
    path = build(crate, program)
    listed = [it.removesuffix(": test") for it in guest.run(f"{path} --list").splitlines() if it.endswith(": test")]
    left_out = LEFT_OUT + (LEFT_OUT_ON_PODMAN if guest.run("echo $DOCKER_STORE") == "podman" else [])
    names = [it for it in listed if module in ("", it.split("::")[0]) and not any(part in it for part in left_out)]
    assert names
    # There are more threads than processors, because most tests spend their time waiting.
    run = f"cd {crate}; {path} --include-ignored --test-threads 3 --exact {' '.join(names)}"
    assert f"ok. {len(names)} passed" in guest.run(run, seconds=3600)


def test_devices(guest):
    flags = "--slots 3 --docker $LONGSHORE_TEST_DOCKER_1 --gpus example.com/harmless=a,example.com/harmless=b"
    guest.run(f"LONGSHORE_STATE={guest.folder}/state $LONGSHORE_TEST_BINARY run tests/platforms/devices.yaml {flags}")


def test_demo(guest):
    guest.run("scripts/demo.sh")
