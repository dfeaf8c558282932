"""Other machines than this one: a newer Debian in namespaces of its own, or a virtual machine.

A guest has no network. A test gives it commands through one shell, which runs as root.
"""

import base64
import io
import json
import shlex
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import requests
from requests.adapters import BaseAdapter

from . import check
from .engines import without_helpers
from .machine import ROOT, TARGET, as_root
from .wait import TIMEOUT_S, until

WAITING = """
name: waiting
steps:
  - name: wait
    image: busybox:latest
    run: echo waiting; until [ -e /go ]; do sleep 0.1; done
"""


class Guest:
    """`command` must start a shell that reads from its standard input, and that prints `ready` first."""

    def __init__(self, command: list, folder: Path) -> None:
        self.folder = folder  # on this machine, for logs
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        assert any(line.strip() == "ready" for line in self.process.stdout), f"the guest has ended; see {folder}"

    def tell(self, line: str) -> str:
        """Runs a line in the guest's one shell, which keeps variables and the directory. Returns its line of output."""
        print(f"{line}; echo", file=self.process.stdin, flush=True)
        answer = self.process.stdout.readline()
        assert answer, f"the guest has ended; see {self.folder}"
        return answer.strip()

    def export(self, **variables: object) -> None:
        self.tell("export " + shlex.join(f"{name}={value}" for name, value in variables.items()))

    def execute(self, script: str, seconds: int = 3 * TIMEOUT_S) -> tuple[int, bytes, str]:
        """Runs a script, which stops at its first error. Returns its exit code, its output and its error output."""
        # The output goes into files, because a daemon that the script starts would keep a pipe open.
        run = f"rm -f /run/out /run/err; timeout {seconds} {bash(script)} >/run/out 2>/run/err"
        answer = self.tell(f'{run}; printf %s "$?,$(base64 -w0 /run/out),$(base64 -w0 /run/err)"')
        code, out, err = answer.split(",")
        return int(code), base64.b64decode(out), base64.b64decode(err).decode(errors="replace")

    def call(self, script: str) -> tuple[int, str]:
        """Returns a script's exit code, and its output on both streams."""
        code, out, err = self.execute(script)
        return code, out.decode(errors="replace") + err

    def run(self, script: str, code: int = 0, seconds: int = 3 * TIMEOUT_S) -> str:
        """Returns the output of a script that must end with this code."""
        ended_with, out, err = self.execute(script, seconds)
        text = out.decode(errors="replace").strip()
        assert ended_with == code, f"{script}\n{text[-4000:]}\n{err[-4000:]}"
        return text

    def json(self, script: str) -> list:
        return [json.loads(line) for line in self.run(script).splitlines()]

    def until(self, script: str, prints: str = "") -> None:
        until(f"`{script}` prints `{prints}`", lambda: (ended := self.call(script))[0] == 0 and prints in ended[1])

    def spawn(self, script: str, log: Path | str) -> int:
        """Starts a script, and returns its process id. A script that is to get signals must end with `exec`."""
        return int(self.tell(f"{bash(script)} >{log} 2>&1 & printf $!"))

    def wait(self, process: int) -> int:
        self.run(f"while grep -qs '^State:.[^Z]' /proc/{process}/status; do sleep 0.1; done")
        return int(self.tell(f"wait {process}; printf $?"))

    def terminate(self, process: int) -> int:
        self.run(f"kill -TERM {process}")
        return self.wait(process)

    def close(self) -> None:
        """Everything that was started in the guest ends with its shell."""
        self.process.communicate("exit\n", TIMEOUT_S)

    def check_runs(self, database: list[str], token: str | None = None) -> None:
        """Runs the checker for the coordinator at the default port. `database` is as `check.psql` returns it."""

        def ask(query: str) -> list[str]:
            return self.run(shlex.join([*database, query])).splitlines()

        check.Coordinator("http://127.0.0.1:7420", token, ask, FromInside(self)).check_runs()

    def start_waiting_step(self) -> None:
        """Submits a step that runs until the file /go exists in its container."""
        self.run(f"longshore submit - <<<{shlex.quote(WAITING)}")
        self.until("longshore logs last wait | grep -x waiting")

    def end_waiting_step(self) -> None:
        # `docker exec` would not do. A supervisor that exits kills every process in its container, and AppArmor would
        # deny that signal to runc.
        names = self.run("docker ps --filter 'name=^longshore\\.' --format '{{.Names}}'").split()
        for name in without_helpers(names):
            # A container of an earlier step may have gone in the meantime.
            self.call(f"touch /proc/$(docker inspect --format '{{{{.State.Pid}}}}' {name})/root/go")

    def check_waiting_step_passed_at_once(self) -> None:
        self.run("longshore watch last")
        [run] = self.json("longshore --output json show last")
        assert [len(step["attempts"]) for step in run["steps"]] == [1]


def bash(script: str) -> str:
    return f"bash -eo pipefail -c {shlex.quote(script)} </dev/null"


class FromInside(BaseAdapter):
    """Sends GET requests from within a guest."""

    def __init__(self, guest: Guest) -> None:
        super().__init__()
        self.guest = guest

    def send(self, request: requests.PreparedRequest, **_: object) -> requests.Response:
        token = request.headers.get("Authorization")
        headers = ["--header", f"Authorization: {token}"] if token else []
        code, body, error = self.guest.execute(shlex.join(["busybox", "wget", "-qO-", *headers, request.url]))
        assert code == 0, f"{request.url}: {error}"
        response = requests.Response()
        response.status_code, response.raw = 200, io.BytesIO(body)
        return response


class Debian(Guest):
    """A release that `scripts/debian-root.sh` knows. It sees the checkout and `folder` at this machine's paths."""

    def __init__(self, release: str, folder: Path) -> None:
        super().__init__([ROOT / "scripts/debian-root.sh", release, "sh", "-c", "echo ready; exec bash"], folder)

    def keep_changes(self, *tops: str) -> None:
        """Sends all changes of these top-level directories to the folder, because other suites use this Debian too."""
        for top in tops:
            upper, work = self.folder / "upper" / top, self.folder / "work" / top
            self.run(f"mkdir -p {upper} {work}")
            self.run(f"mount -t overlay -o lowerdir=/{top},upperdir={upper},workdir={work} overlay /{top}")

    def start_engine(self, store: str) -> str:
        """Starts an Engine at Docker's usual paths. Returns the address at which this machine reaches it."""
        settings, address = self.folder / "daemon.json", f"unix://{self.folder}/d.sock"
        settings.write_text(json.dumps({"features": {"containerd-snapshotter": store == "containerd"}}))
        # The mounts become shared, as under systemd. This affects only the guest's mount namespace.
        self.run(f"mount --bind -o X-mount.mkdir $(mktemp -d -p {self.folder}) /var/lib/docker; mount --make-rshared /")
        flags = f"--config-file {settings} --host unix:///var/run/docker.sock --host {address}"
        flags += f" --group {self.folder.stat().st_gid} --cgroup-parent /{self.folder.name}"
        self.spawn(f"exec dockerd {flags}", self.folder / "dockerd.log")
        self.until("docker version")
        return address


@contextmanager
def debian(release: str, folder: Path) -> Iterator[Debian]:
    guest = Debian(release, folder)
    try:
        yield guest
    finally:
        guest.close()
        cgroups = f"find /sys/fs/cgroup -depth -type d -path '*/{folder.name}*' -delete 2>/dev/null || true"
        as_root("sh", "-c", cgroups)


@contextmanager
def shared_folder(name: str, session: object) -> Iterator[Path]:
    """A directory that guests can see. After a failed test of pytest's `session`, its logs are kept."""
    folder = Path(tempfile.mkdtemp(prefix=f"longshore-{name}.", dir=TARGET))
    yield folder
    if session.testsfailed:
        as_root("sh", "-c", f"rm -rf --one-file-system {folder}/tmp.*")
        print(f"the logs are in {folder}")
    else:
        as_root("rm", "-rf", "--one-file-system", folder)
