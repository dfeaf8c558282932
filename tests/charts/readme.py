"""Generates the chart's README.md from Chart.yaml and values.yaml."""

import json
from collections.abc import Iterator

import yaml

from .chart import CHART

HEAD = """\
<!-- Generated from values.yaml by `RENEW=1 make test-charts`. -->

# The Longshore chart

{description}. The chart installs the coordinator, and a worker beside the Docker Engine of each node of a pool. \
You bring RabbitMQ, the Engines, and an image with the binary.

```console
$ helm install longshore charts/longshore --set image.repository=registry.example.com/longshore \\
    --set broker.url=amqp://user:password@rabbitmq:5672 --set auth.token="$(openssl rand -hex 32)"
$ helm test longshore --logs
```

[Longshore on Kubernetes](../../docs/guides/kubernetes.md) goes from nothing to a fleet,
and explains updates and scaling.

## Values

| value | default | meaning |
|---|---|---|
"""


def generate() -> str:
    text = (CHART / "values.yaml").read_text()
    head = HEAD.format(**yaml.safe_load((CHART / "Chart.yaml").read_text()))
    return head + "".join(rows(text.splitlines(), yaml.compose(text), yaml.safe_load(text), ""))


def rows(lines: list[str], node: yaml.MappingNode, values: dict, prefix: str) -> Iterator[str]:
    """Makes a table row for each key that has a comment. A map without a comment is a group, and each of its keys must
    have a comment."""
    for key, child in node.value:
        name, value, meaning = prefix + key.value, values[key.value], comment_above(lines, key.start_mark.line)
        if isinstance(value, list) and value:
            yield f"| `{name}` | one, as below | {meaning} |\n"
            yield from rows(lines, child.value[0], value[0], f"{name}[].")
        elif meaning:
            yield f"| `{name}` | `{json.dumps(value)}` | {meaning} |\n"
        else:
            assert isinstance(value, dict) and value, f"{name} has no comment in values.yaml"
            yield from rows(lines, child, value, f"{name}.")


def comment_above(lines: list[str], line: int) -> str:
    start = line
    while start > 0 and lines[start - 1].lstrip().startswith("#"):
        start -= 1
    return " ".join(text.strip().removeprefix("# ") for text in lines[start:line]).replace("|", "\\|")
