"""Runs the demo as a user who is not root, with a Docker Engine or a Podman of that user's own."""

import shlex
import shutil

import pytest

from tests.harness import BINARY, CACHE, guests
from tests.platforms.engines import DOCKER_29, built_dockerd

HOME = "/var/tmp/home"
SOCKET = f"{HOME}/run/engine.sock"
VARIABLES = {
    "HOME": HOME,
    "PATH": f"{HOME}/bin:/usr/bin:/usr/sbin",
    "XDG_RUNTIME_DIR": f"{HOME}/run",
    "DOCKER_HOST": f"unix://{SOCKET}",
    "LONGSHORE_TEST_BINARY": f"{HOME}/bin/longshore",
}

# Each Engine's Debian, and the command that starts it.
ENGINES = {
    DOCKER_29: ("sid", f"/usr/share/docker.io/contrib/dockerd-rootless.sh --host unix://{SOCKET}"),
    # Podman's usual runtime, crun, refuses a machine that has both versions of cgroups.
    "podman": ("trixie", f"podman --runtime runc system service --time 0 unix://{SOCKET}"),
}


def as_user(script):
    variables = shlex.join(f"{name}={value}" for name, value in VARIABLES.items())
    user = f"setpriv --reuid user --regid user --init-groups env -i -C {HOME} {variables}"
    return f"exec {user} bash -eo pipefail -c {shlex.quote(script)}"


@pytest.mark.parametrize("engine", ENGINES)
def test_demo(request, engine):
    release, start = ENGINES[engine]
    with guests.shared_folder("rootless", request.session) as folder, guests.debian(release, folder) as guest:
        program = shutil.copy(BINARY, folder / "longshore")
        programs = f"{program} {built_dockerd()}/*" if engine == DOCKER_29 else program
        guest.keep_changes("etc", "var")
        guest.spawn("exec rabbitmq-server", folder / "rabbitmq.log")
        # As udev would, let everybody open the device that the Engine's network needs. Only this guest sees the copy.
        guest.run(f"""mknod -m 666 /run/tun c 10 200; mount --bind /run/tun /dev/net/tun; mount --make-rshared /
            mount --bind --mkdir $(mktemp -d -p {folder}) {HOME}; useradd --home-dir {HOME} user
            mkdir -p {HOME}/{{bin,run,.cache/longshore}}; cp {programs} {HOME}/bin; cp -r scripts examples {HOME}
            cp -r {CACHE}/source {CACHE}/debian-cc-bookworm.tar {HOME}/.cache/longshore; chown -R user: {HOME}""")
        guest.spawn(as_user(f"exec {start}"), folder / "engine.log")
        guest.until(as_user("docker info --format '{{.SecurityOptions}}'"), prints="rootless")
        guest.until("exec 3<>/dev/tcp/127.0.0.1/5672")
        guest.run(as_user("scripts/demo.sh"))
