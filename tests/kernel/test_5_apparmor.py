"""AppArmor has denied nothing to Longshore."""

import re


def test_only_the_control_is_denied(guest):
    # The profile docker-default denies every mount. The kernel logs in order, so once this denial is in the log, all
    # earlier ones are too.
    mount = "docker run --rm --network none --cap-add SYS_ADMIN busybox:latest mount -t tmpfs control /home/tester"
    assert guest.call(mount)[0] != 0
    guest.until("""dmesg | grep '"DENIED".*profile="docker-default".*srcname="control"'""")
    log = guest.run("dmesg")
    assert re.findall(r'.*apparmor="DENIED"(?!.*srcname="control").*', log) == []
    assert "Linux version" in log, "the log reaches back to the boot"
    assert not re.search("callbacks suppressed|audit_lost=", log)
