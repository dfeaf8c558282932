"""The Engines that are tested besides this machine's own."""

import subprocess

from tests.harness import ROOT

DOCKER_29 = "docker-29"

# Each Engine's Debian, and its `DOCKER_STORE` for `scripts/services.sh`.
ENGINES = {
    "trixie": ("trixie", "overlay2"),
    "sid": ("sid", "containerd"),
    DOCKER_29: ("sid", "containerd"),
    "podman": ("trixie", "podman"),
}


def built_dockerd():
    """The directory with Docker 29, which no Debian has."""
    return subprocess.check_output([ROOT / "scripts/newer-dockerd.sh", "29"], text=True).strip()
