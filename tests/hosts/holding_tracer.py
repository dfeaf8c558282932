"""Stops a worker's mounter at one of its system calls."""

import subprocess
from contextlib import contextmanager

from tests.harness import AS_ROOT, TIMEOUT_S, as_root, until


@contextmanager
def held_at(host, call, number):
    """Holds each thread of the mounter before it makes a system call for the `number`-th time.

    Gives a function that waits until one is held. The threads go on when the block ends.
    """
    (mounter,) = [name for name in host.containers() if name.endswith(".mount")]
    pid = host.docker("inspect", "--format", "{{.State.Pid}}", mounter).strip()
    log = host.disk.folder / "strace.log"
    delay = f"inject={call}:delay_enter={int(TIMEOUT_S)}s:when={number}"
    command = [*AS_ROOT, "sh", "-c", 'echo $$; exec "$@"', "sh", "strace", "-f", "-e", call, "-e", delay, "-p", pid]
    with log.open("w") as out, subprocess.Popen(command, stdout=subprocess.PIPE, stderr=out, text=True) as tracer:
        own_pid = tracer.stdout.readline().strip()
        try:
            until("strace has attached", lambda: "attached" in log.read_text())
            yield lambda: until(f"the mounter calls {call}", lambda: log.read_text().count(f"{call}(") >= number)
        finally:
            # It has ended already if the mounter has.
            as_root("sh", "-c", f"kill -KILL {own_pid} || true")
