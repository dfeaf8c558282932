"""Stops a worker's mounter at one of its system calls."""

import subprocess
from contextlib import contextmanager

from tests.harness import AS_ROOT, as_root, until


@contextmanager
def held_at(host, call, number, trigger, error=None):
    """Calls `trigger`, and stops the mounter when one of its threads has made a system call for the `number`-th time.

    The mounter goes on when the block ends, if it is still alive. With an `error`, that call has failed.
    """
    (mounter,) = [name for name in host.containers() if name.endswith(".mount")]
    pid = host.docker("inspect", "--format", "{{.State.Pid}}", mounter).strip()
    log = host.disk.folder / "strace.log"
    injection = f"inject={call}:signal=STOP:when={number}" + (f":error={error}" if error else "")
    strace = ["strace", "-f", "-e", call, "-e", injection, "-p", pid]
    command = [*AS_ROOT, "sh", "-c", 'echo $$; exec "$@"', "sh", *strace]
    with log.open("w") as out, subprocess.Popen(command, stdout=subprocess.PIPE, stderr=out, text=True) as tracer:
        own_pid = tracer.stdout.readline().strip()
        try:
            until("strace has attached", lambda: "attached" in log.read_text())
            trigger()
            until(f"the mounter has called {call}", lambda: "stopped by SIGSTOP" in log.read_text())
        finally:
            as_root("sh", "-c", f"kill -KILL {own_pid}")
    try:
        yield
    finally:
        as_root("sh", "-c", f"! grep -qs '^State:.T' /proc/{pid}/status || kill -CONT {pid}")
