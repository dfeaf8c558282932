"""One virtual machine, and the two ways in which Longshore runs there."""

import shlex
import shutil
from contextlib import closing

import pytest

from tests.harness import BINARY, ROOT, check, guests

from .machine import AS_USER, CHECKOUT, UNITS, UNITS_LOG, boot, check_ended_cleanly

# As the Debian package does it.
INSTALL = f"""
    install /mnt/longshore /usr/bin
    cp -r /mnt/checkout {CHECKOUT}; chmod -R a+rX {CHECKOUT}; cd {CHECKOUT}
    install -m 644 deploy/systemd/*.service /usr/lib/systemd/system
    install -D -m 600 -t /etc/longshore deploy/systemd/*.env
    sh deploy/debian/postinst configure
    systemctl daemon-reload"""

# The units keep their installed settings, in which the key for secrets is commented out.
START_UNITS = rf"""
    head -c 32 /dev/urandom | install -o longshore -m 400 /dev/stdin /etc/longshore/secrets.key
    sed -i 's/^#\(LONGSHORE_SECRETS_KEY=\)/\1/' /etc/longshore/coordinator.env
    printf '%s\n' LONGSHORE_NETWORK_ALLOW=guest:7420 LONGSHORE_ALLOW_PRIVILEGED=true >>/etc/longshore/worker.env
    systemctl enable --now {UNITS}"""


@pytest.fixture(scope="session")
def guest(request):
    with guests.shared_folder("kernel", request.session) as folder:
        shutil.copy(BINARY, folder / "longshore")
        for path in ("scripts", "deploy", "tests/kernel"):
            shutil.copytree(ROOT / path, folder / "checkout" / path)
        machine = boot(folder)
        try:
            machine.run(INSTALL)
            machine.run(f"{CHECKOUT}/scripts/base-image.sh busybox; {CHECKOUT}/scripts/base-image.sh docker")
            machine.run("useradd --create-home --groups docker dev")
            yield machine
        finally:
            with closing(machine):
                machine.call("journalctl --no-pager >/mnt/journal.log")


@pytest.fixture(scope="module")
def units(guest):
    """Longshore as root, under systemd. In the end, the units must stop without a warning or a restart."""
    guest.run(START_UNITS)
    guest.export(LONGSHORE_COORDINATOR="http://127.0.0.1:7420")
    guest.until("longshore health; longshore health 127.0.0.1:7421")
    yield ""
    try:
        guest.check_runs(check.sqlite("/var/lib/longshore/coordinator/coordinator.db"))
    finally:
        guest.run(f"systemctl stop {UNITS}")
    assert guest.run(f"systemctl show --value --property Result {UNITS}").split() == ["success"] * 2
    log = guest.run(UNITS_LOG)
    assert "Scheduled restart" not in log
    check_ended_cleanly(guest, log)


@pytest.fixture(scope="module")
def no_broker(guest):
    guest.run("systemctl stop rabbitmq-server")


@pytest.fixture(scope="module")
def up(guest, no_broker):
    """`longshore up` of a user in the group docker."""
    process = guest.spawn(f"exec {AS_USER} longshore up --allow-privileged --network-allow guest:7420", "/mnt/up.log")
    guest.until("longshore health")
    yield AS_USER
    try:
        # It also serves the runs of `longshore run`, which have a file each.
        files = guest.run("find /home/dev/.local -name coordinator.db -o -path '*/runs/*.db'").split()
        guest.check_runs(["sh", "-ec", "; ".join(f'{shlex.join(check.sqlite(it))} "$0"' for it in files)])
    finally:
        assert guest.terminate(process) == 0
    check_ended_cleanly(guest, guest.run("cat /mnt/up.log"))
