"""Tests the validation rules in the API server's code, which the schemas in test_valid.py do not cover."""

import json

import pytest

from tests.charts import guide
from tests.charts.chart import VALUE_SETS, rendered

# The cluster has no CRDs.
CUSTOM = {"ScaledObject", "PodMonitor", "PrometheusRule"}


@pytest.mark.parametrize("name", [*VALUE_SETS, "guide"])
def test_the_api_server_accepts_each_object(release, name):
    rendering = guide.install(*guide.VALUES) if name == "guide" else rendered(name)
    objects = [found for found in rendering.objects if found["kind"] not in CUSTOM]
    text = json.dumps({"apiVersion": "v1", "kind": "List", "items": objects})
    created = release.run("kubectl", "create", "--warnings-as-errors", "--output=name", "-f", "-", stdin=text)
    assert len(created.split()) == len(objects)
