"""What a container must not do to the client's machine through a bind mount, and what neither side may lose."""

import hashlib
import os
import random
import re
import socket
import subprocess
import tempfile
from pathlib import Path

import pytest
from docker import DockerClient
from docker.errors import APIError
from docker.types import Mount

from tests.harness import ADMIN, BUSYBOX, SEED, TIMEOUT_S

from .trees import LIST, changes, described, in_ascii


class Mounted:
    """A running container that has `shared` at /w. `outside` lies beside that directory."""

    def __init__(self, fleet):
        fleet.worker(ADMIN)
        fleet.env["TMPDIR"] = str(fleet.home)
        self.shared = fleet.write("shared", {"d/f": "old", "f": "old", "g": "old"})
        self.outside = fleet.write("outside", {"f": "precious"})
        self.before = described(self.outside)
        self.client = DockerClient(fleet.serve("--reserve", "128MiB"), timeout=TIMEOUT_S)
        self.log = fleet.home / f"{len(fleet.processes) - 1}.log"
        self.box = self.start(f"{self.shared}:/w")

    def start(self, *volumes, **how):
        return self.client.containers.run(BUSYBOX, "sleep 600", detach=True, volumes=list(volumes), **how)

    def sh(self, script):
        code, output = self.box.exec_run(["sh", "-ec", script], workdir="/w")
        assert code == 0, output
        return output.decode()

    def at_once(self, inside, outside):
        """Runs a script in the container and one here, each blind to the other. Returns the files here after that."""
        script = f"{inside}; echo up; read -r line"
        command = self.client.api.exec_create(self.box.id, ["sh", "-ec", script], stdin=True, workdir="/w")
        with self.client.api.exec_start(command, socket=True) as stream:
            assert stream.readline().endswith(b"up\n")
            subprocess.run(["sh", "-ec", outside], cwd=self.shared, check=True)
            own = described(self.shared)
            stream._sock.sendall(b"\n")
            stream.read()
        assert self.client.api.exec_inspect(command)["ExitCode"] == 0
        return own

    def kept(self):
        """The container's versions that the warnings name."""
        found = re.findall(r"`(.+)` was changed on both sides; .* is in (\S+)", self.log.read_text())
        return {name: Path(copy).read_text() for name, copy in found}


@pytest.fixture
def mounted(fleet):
    own = Mounted(fleet)
    yield own
    assert described(own.outside) == own.before


@pytest.mark.short
def test_nothing_is_written_or_read_through_a_link(mounted):
    shared, outside = mounted.shared, mounted.outside
    mounted.sh(f"ln -s {outside} made; ln -s ../outside/f file")
    assert (shared / "made").readlink() == outside
    assert mounted.sh("cat made/f file 2>/dev/null || echo dangling") == "dangling\n"
    mounted.sh("rm made file; mkdir made; echo new >made/f; echo new >file")
    assert (shared / "made/f").read_text() == (shared / "file").read_text() == "new\n"

    mounted.at_once("echo new >d/f; echo new >d/g; echo new >f", f"rm -r d; ln -s {outside} d; ln -sf {outside}/f f")
    assert mounted.kept() == {"d/f": "new\n", "d/g": "new\n", "f": "new\n"}

    os.link(outside / "f", shared / "hard")
    mounted.sh("echo new >>hard; chmod 777 hard")
    assert (shared / "hard").read_text() == "preciousnew\n"


def test_a_link_that_is_swapped_in_during_a_copy_is_not_followed(mounted):
    swap = f"""
import ctypes, os
os.symlink({str(mounted.outside)!r}, "../link")
while ctypes.CDLL(None).renameat2(-100, b"d", -100, b"../link", 2) == 0: pass
"""
    with subprocess.Popen(["python3", "-c", swap], cwd=mounted.shared) as swapper:
        try:
            for number in range(25):
                mounted.sh(f"[ -L d ] && rm d; mkdir -p d; for n in f $(seq 40); do echo {number} >d/$n; done")
                assert mounted.sh("grep -rs precious . || true") == ""
            assert swapper.poll() is None
        finally:
            swapper.kill()


@pytest.mark.short
def test_only_changes_come_back_and_no_setuid_bits_or_special_files(mounted):
    shared = mounted.shared
    (shared / "g").chmod(0o4755)
    (shared / "f").chmod(0o4755)
    untouched = (shared / "g").stat().st_ctime_ns
    mounted.sh("cat g; echo new >f; chmod 6755 f; echo >new; chmod 4711 new; chmod 3777 d; mkfifo pipe")
    modes = {path.name: path.lstat().st_mode & 0o7777 for path in shared.iterdir()}
    assert modes == {"d": 0o1777, "f": 0o755, "g": 0o4755, "new": 0o711}
    assert (shared / "g").stat().st_ctime_ns == untouched

    before = described(shared)
    box = mounted.start(f"{shared}:/w:ro")
    assert (
        box.exec_run(["sh", "-ec", "cd /.longshore-mount-0; rm g; echo bad >f; chown 7 f; touch more"]).exit_code == 0
    )
    assert box.exec_run(["sh", "-c", "cat /w/f /w/g; find /w -name more -o -user 7"]).output == b"new\nold"
    box.remove(force=True)
    assert described(shared) == before


def test_a_change_on_both_sides_loses_nothing(mounted):
    inside = "echo theirs >f; echo same >same; rm g; echo theirs >d/new; echo theirs >kind"
    mounted.at_once(inside, "echo ours >f; echo same >same; echo ours >g; rm -r d; mkdir kind; echo ours >kind/f")
    expected = {"d/new": "theirs\n", "f": "ours\n", "g": "ours\n", "kind/f": "ours\n", "same": "same\n"}
    assert {path: it[2].decode() for path, it in described(mounted.shared).items() if it[2]} == expected
    assert mounted.sh("find . -type f | sort | xargs cat") == "".join(expected.values())
    assert mounted.kept() == {"f": "theirs\n", "kind": "theirs\n"}
    assert "`g` is kept" in mounted.log.read_text()
    mounted.at_once("rm -r kind; rm f", "rm -r kind; rm g")
    assert mounted.sh("ls") == "d\nsame\n"
    assert "not copied" not in mounted.log.read_text()


def test_random_changes_on_both_sides_at_once_lose_nothing_and_end_equal(mounted):
    draw, shared = random.Random(SEED), mounted.shared
    sums = 'find . -type f -exec sh -c \'for f; do echo $(echo "$f" | md5sum) $(md5sum <"$f"); done\' - {} +'
    for _ in range(60):
        inside, outside = (in_ascii(changes(draw, draw.randrange(25)) + "true") for _ in range(2))
        before = described(shared)
        own = mounted.at_once(f"{sums} >/before; {inside}; {sums} >/after", outside)
        after = described(shared)
        written = {path: it for path, it in own.items() if it[2] is not None and it != before.get(path)}
        assert written.items() <= after.items()

        theirs = set(mounted.sh("cat /after").splitlines()) - set(mounted.sh("cat /before").splitlines())
        copies = list(shared.parent.glob("longshore-conflict-*"))
        contents = [it[2] for it in after.values() if isinstance(it[2], bytes)] + [it.read_bytes() for it in copies]
        assert {line.split()[2] for line in theirs} <= {hashlib.md5(it).hexdigest() for it in contents}
        for copy in copies:
            copy.unlink()

        here = subprocess.check_output(["busybox", "sh", "-c", LIST], cwd=shared, text=True, env={"LC_ALL": "C"})
        assert mounted.sh(LIST) == here
    assert "not copied" not in mounted.log.read_text()


def test_a_careless_container_is_not_lost_and_removes_nothing_by_accident(mounted):
    mounted.sh("truncate -s $((8 << 40)) sparse; mkdir -p $(seq -s/ 300); echo new >f")
    assert (mounted.shared / "f").read_text() == "new\n"
    assert "`sparse` is not copied" in mounted.log.read_text()
    mounted.box.remove(force=True)

    before = described(mounted.shared)
    box = mounted.start(f"{mounted.shared}:/scratch/above/w", tmpfs={"/scratch": ""})
    assert box.exec_run(["sh", "-ec", "cd /scratch; mv above moved; mkdir -p above/w"]).exit_code == 0
    box.remove(force=True)
    assert described(mounted.shared) == before
    assert "has moved the mount" in mounted.log.read_text()


@pytest.mark.short
def test_sockets_and_other_directories_are_refused(fleet, tmp_path_factory):
    other = tmp_path_factory.mktemp("other")
    fleet.env["TMPDIR"] = str(fleet.write("tmp", {"f": ""}))
    (fleet.home / "link").symlink_to(other)
    client = DockerClient(fleet.serve())
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(str(fleet.home / "s"))
    for how, hint in [
        ({"volumes": [f"{other}:/w:ro"]}, "--allow-mount"),
        ({"volumes": [f"{other}/new:/w"]}, "--allow-mount"),
        ({"volumes": [f"{fleet.home}/link/new:/w"]}, "--allow-mount"),
        ({"volumes": [f"{fleet.home}/../{other.name}:/w"]}, "--allow-mount"),
        ({"volumes": [f"{fleet.home}-sibling:/w"]}, "--allow-mount"),
        ({"volumes": [f"{fleet.home}/missing/../../{other.name}:/w"]}, "does not exist"),
        ({"volumes": [f"{fleet.home}/s:/s"]}, "it is a socket"),
        ({"volumes": ["named:/w"]}, "named volumes"),
        ({"volumes": [f"{fleet.home}:/w:rshared"]}, "`rshared`"),
        ({"mounts": [Mount("/w", str(fleet.home), "bind", propagation="slave")]}, "`Propagation`"),
        ({"mounts": [Mount("/w", None, no_copy=True)]}, "`NoCopy`"),
    ]:
        with pytest.raises(APIError, match=f"400 Client Error.*{hint}"):
            client.containers.create(BUSYBOX, "true", **how)
    assert list(other.iterdir()) == []

    fleet.worker(ADMIN)
    script = f"docker run -d --name box -v {other}:/w {BUSYBOX} sh -c 'touch /w/f; echo up; sleep 600'\n"
    script += "until docker logs box | grep -q up; do :; done"
    fleet.ok("docker", "--allow-mount", other, "--", "sh", "-ec", script)
    assert list(other.iterdir()) == [other / "f"]


def test_an_ordinary_user_gets_files_that_they_can_remove(fleet):
    fleet.worker(ADMIN)
    script = f"""
        mkdir -p d/locked; touch d/locked/f; chmod 0 d/locked
        docker run --rm -v $PWD/d:/w {BUSYBOX} sh -c 'cd /w; mkdir a; echo new >a/f; chmod 0 a; stat -c %u .'
        stat -c '%u %a' d/a; cat d/a/f; chmod 700 d/locked; ls d/locked; rm -r d
    """
    with tempfile.TemporaryDirectory() as home, open(fleet.binary, "rb") as binary:
        os.chown(home, 1234, 1234)
        command = ["setpriv", "--reuid=1234", "--regid=1234", "--clear-groups", f"/proc/self/fd/{binary.fileno()}"]
        env = fleet.env | {"PATH": os.defpath} | dict.fromkeys(["HOME", "LONGSHORE_STATE", "DOCKER_CONFIG"], home)
        how = {"cwd": home, "env": env, "pass_fds": [binary.fileno()], "capture_output": True, "text": True}
        done = subprocess.run([*command, "docker", "--", "sh", "-ec", script], timeout=TIMEOUT_S, check=False, **how)
    assert done.stdout == "1234\n1234 700\nnew\nf\n", done.stderr
    assert "`locked` is not copied" in done.stderr
