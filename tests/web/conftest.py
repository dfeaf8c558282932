"""One `longshore up` and one browser for most tests."""

import shutil
from pathlib import Path

import pytest

from tests.harness import docker, host_image

from .user import User, signed_in


@pytest.fixture(scope="session")
def up(tmp_path_factory):
    longshore = User(tmp_path_factory.mktemp("up")).up()
    yield longshore
    longshore.stop()


@pytest.fixture
def page(browser, up):
    yield from signed_in(browser, up)


@pytest.fixture(scope="session")
def with_pytest(tmp_path_factory):
    """An image with Python and a copy of the pytest that runs these tests."""
    context = tmp_path_factory.mktemp("image")
    installed = Path(pytest.__file__).parents[1]
    for pattern in ["pytest", "_pytest", "pytest-*.dist-info", "pluggy*", "iniconfig", "packaging", "pygments"]:
        for package in installed.glob(pattern):
            shutil.copytree(package, context / "packages" / package.name)
    shutil.copy(installed / "py.py", context / "packages")
    lines = [f"FROM {host_image('python')}", "COPY packages /packages", "ENV PYTHONPATH=/packages"]
    (context / "pytest").write_text("#!/usr/bin/python3\nimport pytest\nraise SystemExit(pytest.main())\n")
    (context / "pytest").chmod(0o755)
    lines.append("COPY pytest /usr/local/bin/")
    (context / "Dockerfile").write_text("\n".join(lines))
    docker("build", "--quiet", "--tag", "longshore-test/pytest", str(context))
    return "longshore-test/pytest"
