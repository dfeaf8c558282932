"""A user, images and registries."""

import pytest

from tests.harness import ADMIN, Longshore, docker, host_image


class User(Longshore):
    def start_coordinator(self):
        self.coordinator(listen=self.url.removeprefix("http://") or "127.0.0.1:0")
        # The coordinator is stopped last.
        self.processes.insert(0, self.processes.pop())
        return self

    def kill_coordinator(self):
        """Also starts it again."""
        self.processes[0].kill()
        self.processes[0].wait()
        self.start_coordinator()

    def serve(self, *flags):
        """Starts `longshore docker`, and returns its address."""
        line, self.engine = self.start("DOCKER_HOST=", "docker", *flags, token=ADMIN)
        return line.split("=")[1].strip("'")


@pytest.fixture
def fleet(user):
    """A user with a coordinator that has no worker yet."""
    user.env["LONGSHORE_TOKEN"], user.engine = ADMIN, None
    yield user.start_coordinator()
    if user.engine:
        user.engine.terminate()
        assert user.engine.wait() == 0


@pytest.fixture
def user(tmp_path):
    """For this user's commands, `registry.test` is the loopback."""
    own = User(tmp_path)
    (tmp_path / "hosts").write_text("127.0.0.1 localhost registry.test\n")
    own.prefix = ["unshare", "--mount", "sh", "-ec", f'mount --bind {tmp_path}/hosts /etc/hosts; exec "$@"', "-"]
    yield own
    own.stop()
    assert docker("ps", "--all", "--format", "{{.Names}}") == ""
    assert {name for name in docker("volume", "ls", "--quiet").split() if "cache" not in name} <= {"longshore-layers"}


@pytest.fixture(scope="session")
def dind():
    docker("tag", host_image("docker"), "docker:dind")
    return "docker:dind"


@pytest.fixture
def registry(user):
    return user.registry
