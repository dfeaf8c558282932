"""`longshore sandbox`."""

import subprocess
import sys

import pytest

from tests.harness import ADMIN, Longshore

from .fleet import BASE


@pytest.mark.short
def test_a_person_creates_uses_forks_and_removes_a_sandbox(fleet):
    def sandbox(*args, **how):
        return fleet.ok("sandbox", *args, token=ADMIN, **how).strip()

    box = sandbox("create", "--env", "A=given", "--network", "none")
    assert sandbox("exec", box[-8:], "sh", "-c", "echo $A; cat", stdin="typed") == "given\ntyped"
    assert fleet.call("sandbox", "exec", box, "sh", "-c", "exit 3", token=ADMIN) == (3, "")
    (fleet.home / "there").write_text("copied")
    sandbox("cp", "there", f"{box}:")

    [fork] = sandbox("fork", box).split()
    sandbox("cp", f"{fork}:there", "back")
    assert (fleet.home / "back").read_text() == "copied"
    assert box in sandbox("ls") and fork in sandbox("ls")
    sandbox("rm", box, fork)
    assert box not in sandbox("ls")
    assert "was killed" in fleet.refused("sandbox", "exec", box, "true", token=ADMIN)


def test_a_file_that_is_missing_replaces_nothing(fleet, box):
    (fleet.home / "kept").write_text("old")
    assert "does not exist" in fleet.refused("sandbox", "cp", f"{box.sandbox_id}:nothing", "kept", token=ADMIN)
    assert (fleet.home / "kept").read_text() == "old"


def test_the_readme_works_with_up(tmp_path):
    here = Longshore(tmp_path)
    here.start("http://", "up", "--listen", "127.0.0.1:0", "--sandbox-image", BASE, token=None)
    python = "from e2b import Sandbox; print(Sandbox.create().commands.run('echo hello').stdout)"
    script = ["sh", "-ec", 'eval "$("$0" sandbox env)"; "$1" -c "$2"', here.binary, sys.executable, python]
    try:
        assert subprocess.run(script, env=here.env, stdout=subprocess.PIPE, check=True).stdout == b"hello\n\n"
    finally:
        here.stop()
