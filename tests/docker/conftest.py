"""A user, images and registries. `scripts/test-docker.sh` sets the variables."""

import json
import os
import re
import subprocess

import pytest
from harness import Longshore, docker, host_image, until

OTHER_ENGINE = os.environ["LONGSHORE_TEST_DOCKER_2"]


@pytest.fixture
def user(tmp_path):
    """For this user's commands, `registry.test` is the loopback."""
    own = Longshore(tmp_path)
    (tmp_path / "hosts").write_text("127.0.0.1 localhost registry.test\n")
    own.prefix = ["unshare", "--mount", "sh", "-ec", f'mount --bind {tmp_path}/hosts /etc/hosts; exec "$@"', "-"]
    yield own
    own.stop()
    assert docker("ps", "--all", "--format", "{{.Names}}") == ""
    assert [name for name in docker("volume", "ls", "--quiet").split() if "cache" not in name] == []


@pytest.fixture(scope="session")
def dind():
    docker("tag", host_image("docker"), "docker:dind")
    return "docker:dind"


@pytest.fixture
def registry(user):
    """Starts a registry with these settings, and returns its port. It logs to `registry.log`."""

    def start(tls=None, **settings):
        config = {"version": "0.1", "storage": {"filesystem": {"rootdirectory": str(user.home / "registry")}}}
        config |= {"http": {"addr": "127.0.0.1:0", "tls": tls}} | settings
        (user.home / "registry.yaml").write_text(json.dumps(config))
        log = user.home / "registry.log"
        with log.open("w") as out:
            command = ["docker-registry", "serve", "registry.yaml"]
            user.processes.append(subprocess.Popen(command, cwd=user.home, stdout=out, stderr=out))
        return until("the registry listens", lambda: re.search(r"listening on [\d.]+:(\d+)", log.read_text()))[1]

    return start
