"""Longshore runs in a network namespace whose only link leads to that of `world.py`. Neither has a default route, so
their addresses mean nothing outside."""

import pickle
import subprocess
import sys
from pathlib import Path

from tests.harness import AS_ROOT, certificate

from . import packages

HOST, PUBLIC, PRIVATE = "11.0.0.1", "11.0.0.2", "10.9.0.2"
NAMES = f"""
127.0.0.1 localhost loop.test
{HOST} host.test
{PUBLIC} packages.test other.test a.cdn.test
{PRIVATE} mirror.test
"""
GET = "curl -sSL --cacert /ca/ca.pem "


class World:
    def __init__(self, folder):
        self.folder = folder
        packages.publish(folder / "files")
        certificate(folder, "world", "DNS:packages.test,DNS:other.test,DNS:a.cdn.test,DNS:behind.test")
        (folder / "hosts").write_text(NAMES)
        # Each namespace exists until the standard input of its process is closed.
        world = f"ip link set lo up; echo $$; exec {sys.executable} {Path(__file__).with_name('world.py')} {folder}"
        self.processes = [self.start(world), self.start("ip link set lo up; echo $$; exec cat")]
        far, near = (process.stdout.readline().strip() for process in self.processes)
        assert self.processes[0].stdout.readline() == "ready\n"
        link = f"ip link add near netns {near} type veth peer name far netns {far}"
        for pid, end, addresses in [(near, "near", [HOST, "10.9.0.1"]), (far, "far", [PUBLIC, PRIVATE])]:
            for words in [f"link set {end} up", *(f"address add {address}/24 dev {end}" for address in addresses)]:
                link += f"; nsenter -t {pid} -n ip {words}"
        subprocess.run([*AS_ROOT, "sh", "-ec", link], check=True)
        (folder / "resolv.conf").write_text(f"nameserver {PUBLIC}\n")
        (folder / "nsswitch.conf").write_text("hosts: files dns\n")
        names = f'for it in hosts resolv.conf nsswitch.conf; do mount --bind {folder}/$it /etc/$it; done; exec "$@"'
        self.far = far
        self.enter_far = [*AS_ROOT, "nsenter", "-t", far, "-n"]
        self.enter = [*AS_ROOT, "nsenter", "-t", near, "-n", "unshare", "--mount", "sh", "-ec", names, "-"]

    @staticmethod
    def start(script):
        command = [*AS_ROOT, "unshare", "--net", "sh", "-ec", script]
        return subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)

    def script(self, name, actions):
        """Tells the servers of `scripted.py` how to answer."""
        packages.put(self.folder / "scripts" / name, pickle.dumps(actions))

    def requests(self):
        return (self.folder / "requests").read_text()
