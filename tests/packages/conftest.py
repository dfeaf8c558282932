"""The program that `cargo install` builds from HEAD, its archive and package, and a Debian to install them in."""

import subprocess

import pytest

from tests.harness import ROOT, guests


@pytest.fixture(scope="session")
def folder(request):
    with guests.shared_folder("packages", request.session) as made:
        yield made


@pytest.fixture(scope="session")
def commit():
    return subprocess.check_output(["git", "rev-parse", "HEAD"], cwd=ROOT, text=True).strip()


@pytest.fixture(scope="session")
def installed(commit):
    return subprocess.check_output([ROOT / "scripts/install-commit.sh", commit], text=True).strip()


@pytest.fixture(scope="session")
def dist(folder, installed):
    subprocess.run([ROOT / "scripts/package.sh", installed, folder / "dist"], check=True)
    return folder / "dist"


@pytest.fixture(scope="session")
def host(folder, dist):
    """It runs an Engine and RabbitMQ with Debian's settings. Its working directory has the archive and the package."""
    with guests.debian("trixie", folder) as guest:
        guest.keep_changes("usr", "etc", "var")
        # There is no network for recommended packages. The user is root, and this Debian has no sudo.
        guest.run("""echo 'APT::Install-Recommends "false";' >/etc/apt/apt.conf.d/no-recommends""")
        guest.tell(f'sudo() {{ "$@"; }}; export -f sudo; cd {dist}')
        guest.spawn("exec rabbitmq-server", folder / "rabbitmq.log")
        guest.start_engine("overlay2")
        guest.run(f"{ROOT}/scripts/base-image.sh busybox")
        guest.until("exec 3<>/dev/tcp/127.0.0.1/5672")
        yield guest
