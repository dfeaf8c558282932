"""What every suite has: a seed, services that end with the session, a user and a browser."""

import signal

import pytest

pytest.register_assert_rewrite("tests.harness", "tests.charts.node", "tests.kernel.machine", "tests.kernel.pipelines")

from tests.harness import SEED, Longshore, services  # noqa: E402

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


def pytest_report_header():
    return f"SEED={SEED}"


def pytest_terminal_summary(terminalreporter, exitstatus):
    if exitstatus == pytest.ExitCode.TESTS_FAILED:
        terminalreporter.line(f"SEED={SEED} repeats the random choices of this run")


@pytest.hookimpl(trylast=True)
def pytest_sessionfinish(exitstatus):
    services.stop(keeps_logs=exitstatus != pytest.ExitCode.OK)
