"""Kills parts of the fleet while a command is running in a sandbox."""

import signal
import subprocess

import pytest
from e2b import Sandbox, SandboxException

from tests.harness import ADMIN, TIMEOUT_S, services, until

from .fleet import api, containers, out

# This command records each of its starts in a file. It prints, waits for a line of input, and prints again.
COMMAND = "echo ran >>starts; seq 1000; read _; seq 1001 2000"
LINES = [str(n) for n in range(1, 2001)]


def end(process, how=signal.SIGKILL):
    process.send_signal(how)
    process.wait(TIMEOUT_S)


def restart_worker(how):
    def restart(fleet):
        end(fleet.workers["w"], how)
        fleet.start_worker()

    return restart


def restart_broker(_):
    services.kill("rabbitmq")
    services.restart("rabbitmq")


def lose_the_lease(fleet):
    end(fleet.workers["w"])
    until("its lease has ended", lambda: not any(it["alive"] for it in fleet.json("workers", token=ADMIN)))
    fleet.start_worker()


@pytest.mark.parametrize(
    "fault",
    [restart_worker(signal.SIGKILL), restart_worker(signal.SIGTERM), lose_the_lease, restart_broker],
    ids=["worker killed", "worker stopped", "lease lost", "broker killed"],
)
def test_a_client_does_not_notice(new_fleet, fault):
    lease = "6" if fault is lose_the_lease else "30"
    fleet = new_fleet(LONGSHORE_LEASE=lease).start_worker()
    box = Sandbox.create()
    container, command = fleet.last_container(), box.commands.run(COMMAND, background=True, stdin=True, timeout=0)
    fault(fleet)

    box.commands.send_stdin(command.pid, "\n")
    assert command.wait().stdout.split() == LINES
    assert out(box, "cat starts") == "ran"
    assert containers(container) and box.kill()
    until("its container is gone", lambda: not containers(container))


def test_forks_have_the_directories_that_were_renamed_before_the_worker_was_killed(new_fleet):
    look = "stat -c '%n %a %U %h %s %b %y' $(find /srv ! -type d | sort); ls -A /srv/2/* /root"
    fleet = new_fleet().start_worker()
    boxes = [Sandbox.create()]
    out(boxes[0], "mkdir -p /srv/0; cd /srv/0; seq 9 >one; ln one two; truncate -s 1024G holes", user="root")
    for n, moved in enumerate(["/root", "/tmp"]):
        [answer] = api("POST", f"/sandboxes/{boxes[-1].sandbox_id}/fork").json()
        boxes.append(Sandbox.connect(answer["sandbox"]["sandboxID"]))
        renames = f"os.rename('/srv/{n}', '/srv/{n + 1}'); os.rename('{moved}', '/srv/{n + 1}/d{n}')"
        out(boxes[-1], f'python -c "import os; {renames}"; mkdir {moved}', user="root")
    restart_worker(signal.SIGKILL)(fleet)

    [answer] = api("POST", f"/sandboxes/{boxes[-1].sandbox_id}/fork").json()
    boxes.append(Sandbox.connect(answer["sandbox"]["sandboxID"]))
    assert "/srv/2/two 644 root 2" in out(boxes[-1], look, user="root") == out(boxes[-2], look, user="root")
    assert all(box.kill() for box in boxes)


@pytest.mark.short
def test_a_command_outlives_the_coordinator(new_fleet):
    fleet = new_fleet().start_worker()
    box = Sandbox.create()
    pid = box.commands.run(COMMAND, background=True, stdin=True, timeout=0).pid
    end(fleet.leader)
    fleet.start_coordinator()

    box = Sandbox.connect(box.sandbox_id)
    again = box.commands.connect(pid)
    box.commands.send_stdin(pid, "\n")
    assert again.wait().stdout.split() == LINES
    assert out(box, "cat starts") == "ran" and box.kill()


def test_a_sandbox_ends_with_its_time_without_the_coordinator(new_fleet):
    fleet = new_fleet().start_worker()
    box = Sandbox.create()
    container = fleet.last_container()
    box.set_timeout(2)
    end(fleet.leader)
    until("its container is gone", lambda: not containers(container))


def test_a_sandbox_whose_container_is_lost_blames_the_fleet_and_is_not_made_again(new_fleet):
    fleet = new_fleet().start_worker()
    box = Sandbox.create()
    [container] = containers(fleet.last_container())
    command = box.commands.run("sleep 600", background=True, timeout=0)
    subprocess.run(["docker", "--host", services.engine(), "rm", "--force", container], check=True)

    for call in [command.wait, lambda: box.commands.run("true")]:
        with pytest.raises(SandboxException, match="the fleet's fault"):
            call()
    [step] = fleet.last_sandbox()["steps"]
    assert (len(step["attempts"]), step["outcome"]["kind"]) == (1, "infra")
