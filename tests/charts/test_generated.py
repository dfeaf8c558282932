"""The files that `RENEW=1` rewrites."""

import shutil

import pytest
import yaml

from . import readme
from .chart import CHART, HERE, VALUE_SETS, assert_current, render, value_set

pytestmark = pytest.mark.short


class Dumper(yaml.SafeDumper):
    """Writes text with several lines as a block, so that a diff shows the line that changed."""

    def represent_scalar(self, tag, value, style=None):
        return super().represent_scalar(tag, value, "|" if "\n" in value else style)


@pytest.fixture(scope="module")
def chart(tmp_path_factory):
    """The chart with stubs for dashboards and rules, which have tests of their own."""
    copy = tmp_path_factory.mktemp("golden") / "longshore"
    shutil.copytree(CHART, copy, ignore=shutil.ignore_patterns("files"))
    (copy / "files/dashboards").mkdir(parents=True)
    for name in ["first", "second"]:
        (copy / f"files/dashboards/{name}.json").write_text(f'{{"title": "{name}"}}\n')
    (copy / "files/alerts.yaml").write_text("groups: []\n")
    return copy


@pytest.mark.parametrize("name", VALUE_SETS)
def test_the_rendering_is_the_golden_one(chart, name):
    # Parsed and sorted, because the order and the spacing depend on helm's version.
    objects = sorted(render(value_set(name), chart=chart).objects, key=lambda it: (it["kind"], it["metadata"]["name"]))
    assert_current(HERE / "golden" / f"{name}.yaml", yaml.dump_all(objects, Dumper=Dumper, sort_keys=False, width=120))


def test_each_golden_file_has_its_values():
    assert sorted(path.stem for path in (HERE / "golden").iterdir()) == VALUE_SETS


def test_the_readme_is_current():
    assert_current(CHART / "README.md", readme.generate())
