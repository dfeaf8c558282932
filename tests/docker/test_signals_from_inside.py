"""A container's program is spared the signals of the container's other processes, as process 1 is on an Engine."""

from concurrent.futures import ThreadPoolExecutor

import pytest
from docker import DockerClient

from tests.harness import ADMIN, BUSYBOX, TIMEOUT_S, host_image, services, until

# The program answers each line in a pipe. A signal that it has got before the line has had its effect by then.
PROGRAM = """trap 'echo USR1' USR1; mkfifo /tmp/in; exec 3<>/tmp/in; echo $$ >/tmp/pid; echo up
while :; do read line <&3 && { eval "$line"; echo $? >/tmp/out; }; done"""
# Each command runs beside the program `$P` and another process `$O`. `ask` runs a line in the program.
SETTING = """P=$(cat /tmp/pid)
ask() { rm -f /tmp/out; echo "$1" >/tmp/in
    for _ in $(seq 600); do [ -s /tmp/out ] && break; sleep 0.1; done; cat /tmp/out; }
sleep 600 >/dev/null 2>&1 & O=$!; fate() { kill -USR2 $O; wait $O; echo other $?; }; exec 2>/dev/null"""
COMMANDS = [
    *(f"kill -{signal} $P; echo $?" for signal in ["TERM", "KILL", "STOP", "TSTP", "ALRM", "SEGV", "40", "USR1", "0"]),
    "kill -9 -1; echo $?; fate",
    "kill -HUP -1; fate",
    "trap '' USR1; kill -USR1 -1; fate",
    "kill -9 $O; fate",
    "ask 'kill $$'; ask 'kill -9 $$'; ask 'kill -USR1 $$'",
    "ask 'sleep 600 & kill -9 0; wait $!'",
    """ask 'sh -c "kill -9 -1; exit 3"'; fate""",
    'su tester -c "kill -9 $P; echo \\$?; kill -9 -1"; fate',
]


def effects(host, command):
    box = DockerClient(host, timeout=TIMEOUT_S).containers.run(BUSYBOX, ["sh", "-c", PROGRAM], detach=True)
    try:
        until("the program is up", box.logs)
        printed = box.exec_run(["sh", "-c", f"{SETTING}\n{command}"])
        box.exec_run(["sh", "-c", f"{SETTING}\nask 'echo end'"])
        box.kill()
        return printed, box.wait()["StatusCode"], box.logs(stderr=False)
    finally:
        box.remove(force=True)


def test_signals_have_the_effects_that_they_have_on_an_engine(fleet):
    fleet.worker(ADMIN)

    def all_effects(host):
        with ThreadPoolExecutor(4) as pool:
            return dict(zip(COMMANDS, pool.map(lambda command: effects(host, command), COMMANDS), strict=True))

    expected = all_effects(services.engine())
    assert all(logs.endswith(b"end\n") for _, _, logs in expected.values()), expected
    assert all_effects(fleet.serve("--reserve", "64MiB")) == expected


@pytest.mark.parametrize(
    ("account", "flags"),
    [pytest.param("root", [], marks=pytest.mark.short), ("tester", []), ("root", ["--runtime", "runsc"])],
    ids=["root", "a user who may need setuid programs", "gVisor"],
)
def test_an_agent_that_kills_its_sleep_keeps_its_edits(fleet, account, flags):
    fleet.worker(ADMIN, *flags)
    client = DockerClient(fleet.serve(), timeout=TIMEOUT_S)
    box = client.containers.run(BUSYBOX, "sleep 2h", detach=True, user=account, network_mode="none")
    box.exec_run("sh -c 'echo edit >/tmp/file'")
    for end in [box.stop, box.kill]:
        for command in ["killall sleep", "killall -9 sleep", "kill -9 -1"]:
            box.exec_run(["sh", "-c", command])
            assert box.exec_run("cat /tmp/file") == (0, b"edit\n")
        end()
        assert box.wait()["StatusCode"] == 137
        box.start()


@pytest.mark.parametrize("account", ["root", "user"])
def test_pkill_and_a_pidfd_spare_the_program_of_a_container_without_new_privileges(fleet, account):
    fleet.worker(ADMIN)
    how = {"detach": True, "user": account, "security_opt": ["no-new-privileges"]}
    box = DockerClient(fleet.serve()).containers.run(host_image("sandbox"), "sleep 600", **how)
    pid = box.exec_run("pgrep sleep").output
    # pidfd_open and pidfd_send_signal, which a Python that was built for old kernels lacks.
    calls = f"call(424, call(434, {int(pid)}, 0), 9, None, 0)"
    by_pidfd = f"import ctypes; call = ctypes.CDLL(None).syscall; assert {calls} == 0"
    # The image has `pgrep`, which is `pkill` under that name.
    pkill = ["bash", "-c", 'exec -a pkill pgrep "$@"', "-"]
    for command in [[*pkill, "sleep"], [*pkill, "-9", "sleep"], ["python3", "-c", by_pidfd]]:
        assert box.exec_run(command) == (0, b"")
        assert box.exec_run("pgrep sleep").output == pid


def test_setuid_programs_keep_working_for_those_who_may_need_them(fleet):
    fleet.worker(ADMIN)
    box = DockerClient(fleet.serve()).containers.run(BUSYBOX, "sleep 600", detach=True)
    are_allowed = "grep -x 'NoNewPrivs:.0' /proc/self/status"
    assert box.exec_run(are_allowed, user="tester").exit_code == 0
    box.exec_run("touch /etc/sudoers")
    assert box.exec_run(are_allowed).exit_code == 0


def test_a_program_below_an_init_can_be_killed(fleet):
    fleet.worker(ADMIN)
    box = DockerClient(fleet.serve()).containers.run(BUSYBOX, "sleep 600", detach=True, init=True)
    box.exec_run("killall sleep")
    assert box.wait()["StatusCode"] == 143
