"""Installs in each way of docs/guides/install.md. Each test continues where the one before ended.

No systemd runs here. The suite `kernel` has the units under systemd itself.
"""

import re

from tests.harness import ROOT, check
from tests.harness.pages import commands_of

GUIDE = commands_of("docs/guides/install.md")
DATABASE = "/var/lib/longshore/coordinator/coordinator.db"


def demo(host, binary):
    """It uses the broker and the Engine that run there."""
    host.run(f"CARGO_TARGET_DIR={host.folder} LONGSHORE_TEST_BINARY={binary} {ROOT}/scripts/demo.sh")


def settings(host, file):
    return dict(re.findall(r"^([A-Z]\w*)=(.*)", host.run(f"cat {file}"), re.MULTILINE))


def unit(host, name):
    return settings(host, f"/usr/lib/systemd/system/longshore-{name}.service")


def start(host, name):
    """Starts a unit's process with its command line, settings, user, capabilities and state directory."""
    own = unit(host, name)
    user, state = own["User"], f"/var/lib/{own['StateDirectory']}"
    capabilities = "".join(f",+{it.lower().removeprefix('cap_')}" for it in own["CapabilityBoundingSet"].split())
    variables = " ".join(f"{key}={value}" for key, value in settings(host, own["EnvironmentFile"]).items())
    host.run(f"install -d -o {user} -g {user} -m {own['StateDirectoryMode']} {state}")
    as_user = f"setpriv --reuid {user} --regid {user} --init-groups --no-new-privs --bounding-set -all{capabilities}"
    command = f"exec env -i -C / PATH=/usr/bin {variables} {as_user} {own['ExecStart']}"
    return host.spawn(command, host.folder / f"{name}.log")


def test_cargo(host, installed):
    demo(host, installed)


def test_archive(host):
    host.run(GUIDE["Archive"])
    demo(host, "/usr/local/bin/longshore")
    host.run("rm /usr/local/bin/longshore")


def test_debian_package(host):
    host.run(GUIDE["Debian package"])
    demo(host, "/usr/bin/longshore")


def test_the_settings_are_private_and_no_unit_is_enabled(host):
    assert host.run("stat -c %U:%a /etc/longshore/*.env").split() == ["root:600"] * 2
    assert host.run("find /etc/systemd -name 'longshore*'") == ""


def test_systemd_would_wait_for_a_drain(host):
    drain = settings(host, "/etc/longshore/worker.env")["LONGSHORE_DRAIN"]
    assert int(unit(host, "worker")["TimeoutStopSec"]) >= int(drain) + 25


def test_the_commands_of_the_units_run_a_fan_out_and_drain(host):
    host.export(LONGSHORE_COORDINATOR="http://127.0.0.1:7420")
    coordinator, worker, log = start(host, "coordinator"), start(host, "worker"), host.folder / "worker.log"
    host.until("longshore health; longshore health 127.0.0.1:7421")
    host.run(f"longshore submit {ROOT}/examples/matrix.yaml --watch")
    assert re.findall(r".* (?:WARN|ERROR) .*", log.read_text()) == []

    host.start_waiting_step()
    host.run(f"kill -TERM {worker}")
    host.until(f"cat {log}", prints="stopping when the running")
    host.end_waiting_step()
    host.check_waiting_step_passed_at_once()
    assert host.wait(worker) == 0
    host.check_runs(check.sqlite(DATABASE))
    assert host.terminate(coordinator) == 0


def test_an_upgrade_keeps_changed_settings(host):
    host.run("echo LONGSHORE_SLOTS=7 >>/etc/longshore/worker.env; dpkg --install *.deb")
    assert settings(host, "/etc/longshore/worker.env")["LONGSHORE_SLOTS"] == "7"


def test_a_purge_keeps_only_the_state(host):
    host.run("dpkg --purge longshore")
    host.run(f"test ! -e /usr/bin/longshore -a ! -e /etc/longshore -a -s {DATABASE}")
