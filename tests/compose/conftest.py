"""Debian sid with its Engine and Compose, in which the ports and paths of compose.yaml are free.

Nothing is pulled: the images are made of this machine's programs, under the names that the files use.
"""

import os
import re
import subprocess

import pytest

from tests.harness import BINARY, CACHE, ROOT, guests

STAND_INS = {
    "git": "debian:",
    "busybox": "busybox:",
    "postgres": "postgres:",
    "registry": "registry:",
    "prometheus": "prom/prometheus:",
    "no-grafana": "grafana/grafana:",
}


def pytest_addoption(parser):
    parser.addoption("--from-source", action="store_true", help="Compose compiles Longshore, with the profile dist")


def tag_of(name):
    """The whole name of an image in the Dockerfile or in compose.yaml."""
    text = (ROOT / "Dockerfile").read_text() + (ROOT / "compose.yaml").read_text()
    return re.search(rf"^(?:FROM |ARG BASE=| +image: )({name}\S*)", text, re.MULTILINE)[1]


@pytest.fixture(scope="session")
def from_source(request):
    return request.config.getoption("--from-source")


@pytest.fixture(scope="session")
def host(request, from_source):
    """Its working directory is a copy of the checkout, because the guide's commands write files."""
    with guests.shared_folder("compose", request.session) as folder, guests.debian("sid", folder) as guest:
        copy = f"""mkdir {folder}/checkout {folder}/bin {folder}/config
            git ls-files -z --cached --others --exclude-standard |
                tar --null --ignore-failed-read -T - -cf - | tar -C {folder}/checkout -xf -
            install -s {BINARY} {folder}/bin/longshore
            ln -s {CACHE}/docker-plugins {folder}/config/cli-plugins"""
        subprocess.run(["sh", "-ec", copy], cwd=ROOT, check=True)
        guest.export(PATH=f"{folder}/bin:/usr/sbin:/usr/bin", DOCKER_CONFIG=folder / "config")
        guest.tell(f"cd {folder}/checkout")

        engine = os.environ | {"DOCKER_HOST": guest.start_engine("containerd")}
        guest.run(f"{ROOT}/scripts/base-image.sh rabbitmq {tag_of('rabbitmq:')}")
        for kind, name in (STAND_INS | ({"rust": "rust:"} if from_source else {})).items():
            subprocess.run([ROOT / "scripts/base-image.sh", kind, tag_of(name)], env=engine, check=True)
        if not from_source:
            guest.run(f"docker build --tag longshore:local --build-context binary={folder}/bin .")
        yield guest
        guest.call(f"docker compose logs --timestamps >{folder}/compose.log 2>&1")
