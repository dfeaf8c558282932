"""An Engine that gives containers a low soft limit of open files, as Docker 29 does."""

import shutil
from concurrent.futures import ThreadPoolExecutor

from tests.harness import BUSYBOX

from .bash_image import image_with_bash
from .disks import own_host

# Lower than Docker's 1,024, so that few commands exceed it.
SOFT_LIMIT = 48
COMMANDS = 20


def test_steps_and_sandboxes_get_the_hard_limit_of_open_files(user):
    dockerd = user.home / "dockerd"
    real = shutil.which("dockerd") or "/usr/sbin/dockerd"
    dockerd.write_text(f'#!/bin/sh\nexec {real} --default-ulimit nofile={SOFT_LIMIT}:4096 "$@"\n')
    dockerd.chmod(0o755)
    with own_host(user, programs=user.home) as host:
        assert int(host.docker("run", "--rm", "--network=none", BUSYBOX, "sh", "-c", "ulimit -n")) == SOFT_LIMIT
        host.start_worker()
        show = {"run": "echo limit=$(ulimit -n)"}
        assert "limit=4096" in user.run(show).text
        assert "limit=100" in user.run(show | {"resources": {"ulimits": {"nofile": 100}}}).text

        sandbox = user.ok("sandbox", "create", image_with_bash(host.engine), "--network", "none").split()[-1]
        meet = f"echo >>/tmp/here; until [ $(wc -l </tmp/here) = {COMMANDS} ]; do sleep 0.5; done"
        with ThreadPoolExecutor(COMMANDS) as pool:
            list(pool.map(lambda _: user.ok("sandbox", "exec", sandbox, "--", "sh", "-c", meet), range(COMMANDS)))
        user.ok("sandbox", "rm", sandbox)
