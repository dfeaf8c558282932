"""The files that a release consists of."""

import shutil
import subprocess

from tests.harness import ROOT


def test_the_version_names_the_commit(installed, commit):
    assert subprocess.check_output([installed, "--version"], text=True).endswith(f"+{commit[:7]}\n")


def test_packing_again_gives_the_same_bytes(installed, dist, tmp_path):
    subprocess.run([ROOT / "scripts/package.sh", installed, tmp_path], check=True)
    assert (tmp_path / "SHA256SUMS").read_text() == (dist / "SHA256SUMS").read_text()


def test_systemd_accepts_the_units(dist, tmp_path):
    subprocess.run(["dpkg-deb", "--extract", *dist.glob("*.deb"), tmp_path], check=True)
    (tmp_path / "etc/systemd/system").mkdir(parents=True)
    shutil.copy("/lib/systemd/system/sysinit.target", tmp_path / "etc/systemd/system")
    units = ["longshore-coordinator.service", "longshore-worker.service"]
    # An unknown setting only gets a warning.
    said = subprocess.check_output(["systemd-analyze", "verify", "--root", tmp_path, *units], stderr=subprocess.STDOUT)
    assert said == b""
