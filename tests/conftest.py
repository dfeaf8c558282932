"""What every suite has: a seed, a draw of slow cases, services that end with the session, a user and a browser."""

import signal
from collections import defaultdict

import pytest

pytest.register_assert_rewrite(
    "tests.harness", "tests.charts.kubelets", "tests.kernel.machine", "tests.kernel.pipelines"
)

from tests.harness import SEED, Longshore, services, some  # noqa: E402

# Clean up as after Ctrl-C.
signal.signal(signal.SIGTERM, signal.default_int_handler)


@pytest.fixture
def user(tmp_path):
    """Somebody with an empty state directory. Whatever they have started is checked and stopped in the end."""
    own = Longshore(tmp_path)
    yield own
    own.stop()


@pytest.fixture(scope="session")
def browser():
    # Only the environments of suites that use a browser have Playwright.
    from tests.harness.browser import chromium

    yield from chromium()


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(config, items):
    """Draws the cases of the tests that are marked as `sampled`. Whoever names a test gets all of its cases."""
    if config.option.keyword or any("::" in it for it in config.args):
        return
    groups = defaultdict(list)
    for item in items:
        if (mark := item.get_closest_marker("sampled")) and not item.get_closest_marker("short"):
            assert set(mark.args) <= set(item.callspec.params), f"{item.nodeid} has no parameters {mark.args}"
            others = {name: value for name, value in item.callspec.params.items() if name not in mark.args}
            groups[f"{item.path.name} {item.originalname} {others}"].append(item)
    undrawn = [it for name, cases in groups.items() for it in cases if it not in some(cases, 1, name)]
    config.hook.pytest_deselected(items=undrawn)
    items[:] = [it for it in items if it not in undrawn]


def pytest_report_header():
    return f"SEED={SEED}"


def pytest_exception_interact(node, call):
    """Names a failure at once, because a suite can run for an hour before pytest prints the details."""
    node.config.get_terminal_writer().line(f"\n{node.nodeid}: {call.excinfo.exconly()[:1000]}", red=True)


def pytest_terminal_summary(terminalreporter, exitstatus):
    if exitstatus == pytest.ExitCode.TESTS_FAILED:
        terminalreporter.line(f"SEED={SEED} repeats the random choices of this run")


@pytest.hookimpl(trylast=True)
def pytest_sessionfinish(exitstatus):
    services.stop(keeps_logs=exitstatus != pytest.ExitCode.OK)
