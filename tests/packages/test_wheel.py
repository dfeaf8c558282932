"""Installs the wheel on a Debian without Rust, as a user who is not root, and then uses what it has installed."""

import platform
import re
import shlex
import subprocess
import sys
import tomllib
import zipfile
from pathlib import Path

import pytest

from tests.harness import ROOT
from tests.harness.environments import environment
from tests.harness.pages import commands_of

HOME = "/var/tmp/user"
VERSION = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["package"]["version"]


@pytest.fixture(scope="module")
def as_user(host, dist):
    """Turns a script into one that the user runs in a directory with the release. The user may use Docker."""
    download = [environment("package") / "bin/pip", "download", "--quiet", "--dest", host.folder / "index"]
    subprocess.run([*download, *dist.glob("*-any.whl")], check=True)
    subprocess.run(["cp", "-a", Path(sys.base_prefix).resolve(), host.folder / "python"], check=True)
    host.run(f"""mv {host.folder}/python /usr/local/python; echo /usr/local/python/lib >/etc/ld.so.conf.d/python.conf
        ldconfig
        useradd --create-home --home-dir {HOME} --groups $(stat -c %g /var/run/docker.sock) user
        rm {host.folder}/index/longshore*; cp -r {dist}/* {host.folder}/index {ROOT}/examples {HOME}
        ! command -v cargo""")
    variables = f"HOME={HOME} PATH=/usr/local/python/bin:/usr/bin PIP_NO_INDEX=1 PIP_FIND_LINKS={HOME}/index"
    user = f"exec setpriv --reuid user --regid user --init-groups env -i -C {HOME} {variables} bash -eo pipefail -c"
    return lambda script: f"{user} {shlex.quote(f'[ ! -d .venv ] || . .venv/bin/activate; {script}')}"


@pytest.mark.parametrize(("pattern", "programs"), [("*-any.whl", []), ("*manylinux*.whl", ["longshore"])])
def test_each_wheel_has_its_readme_licences_and_version(dist, pattern, programs):
    [wheel] = dist.glob(pattern)
    subprocess.run([environment("package") / "bin/twine", "check", "--strict", wheel], check=True)
    with zipfile.ZipFile(wheel) as files:
        assert [Path(it).name for it in files.namelist() if re.search("/scripts/.", it)] == programs
        for licence in ["LICENSE-APACHE", "LICENSE-MIT"]:
            assert files.read(f"longshore-{VERSION}.dist-info/licenses/{licence}") == (ROOT / licence).read_bytes()


def test_the_program_needs_no_newer_glibc_than_its_build_machine_forces_on_it(dist):
    [wheel] = dist.glob("*manylinux*.whl")
    # Since 2.38, glibc has new versions of functions that every program uses.
    of_machine = int(platform.libc_ver()[1].split(".")[1])
    assert int(re.search(r"manylinux_2_(\d+)", wheel.name)[1]) <= (34 if of_machine < 38 else of_machine)


def test_the_first_minute(host, as_user):
    host.run(as_user(commands_of("docs/guides/install.md")["Wheel"]))
    first_minute = (ROOT / "README.md").read_text().split("## The first minute")[1].split("\n## ")[0]
    start, submit = re.findall(r"^\| \d \|[^|`]*`(longshore [^`]+)`", first_minute, re.MULTILINE)
    up = host.spawn(as_user(f"exec {start}"), host.folder / "up.log")
    host.until(f"cat {host.folder}/up.log", prints="http://127.0.0.1:7420")
    assert "greet | hello from" in host.run(as_user(submit))
    assert "hello" in host.run("busybox wget -qO- http://127.0.0.1:7420/")
    assert host.terminate(up) == 0


def test_the_command_and_the_package_use_a_fleet_after_a_login(host, as_user):
    fleet = "LONGSHORE_TOKEN=the-token LONGSHORE_PREFIX=wheel LONGSHORE_STATE=$PWD/fleet exec longshore"
    coordinator = host.spawn(as_user(f"{fleet} coordinator --listen 127.0.0.1:7500"), host.folder / "fleet.log")
    worker = host.spawn(as_user(f"{fleet} worker --coordinator http://127.0.0.1:7500"), host.folder / "its-worker.log")
    host.until(as_user("longshore health 127.0.0.1:7500"))
    host.run(as_user("longshore login http://127.0.0.1:7500 <<<the-token"))
    host.until(as_user("longshore workers"), prints="alive")
    [example] = re.findall(r"```python\n(.*?)```", (ROOT / "integrations/python/README.md").read_text(), re.DOTALL)
    assert host.run(as_user(f"python -c {shlex.quote(example)}")).splitlines()[-1] == "0.5"
    assert [host.terminate(worker), host.terminate(coordinator)] == [0, 0]
