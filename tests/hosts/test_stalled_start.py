"""A start in which containerd's shim waits in vain for the Engine costs a step no attempt."""

import shutil

import pytest

from tests.harness import until

from .disks import own_host

# Opens and closes the FIFO of a container's standard error before the shim does. The Engine takes that for the end of
# the stream, and closes its side. The last argument is the container's id.
RUNC = """#!/bin/bash
if [[ " $* " == *" create "* ]] && mv {folder}/armed {folder}/fired 2>/dev/null; then
    : >"$(cat {folder}/fired)/${{@: -1}}/init-stderr"
fi
exec {runc} "$@"
"""


@pytest.mark.parametrize("mode", ["supervised", "direct"])
def test_a_stalled_start_is_repeated(user, mode):
    runc = user.home / "runc"
    runc.write_text(RUNC.format(folder=user.home, runc=shutil.which("runc") or "/usr/sbin/runc"))
    runc.chmod(0o755)
    with own_host(user, programs=user.home) as host:
        host.start_worker(*(["--direct"] if mode == "direct" else []))
        user.run({"run": "true"})
        (user.home / "armed").write_text(str(host.run_dir / "d3/containerd"))
        run = user.run({"run": "echo out >>/ran; cat /ran; echo err >&2"})
        assert [attempt["outcome"] for attempt in run.steps["s"]["attempts"]] == [{"kind": "passed"}]
        assert sorted(user.ok("logs", "last", "s").split()) == ["err", "out"]
        until("the Engine has stalled", lambda: "opening w/o fifo" in (host.disk.path / "log/docker-3.log").read_text())
