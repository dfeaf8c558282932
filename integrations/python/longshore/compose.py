"""Reads, merges and writes compose files. Only the coordinator decides what their keys mean for a sandbox."""

import re
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import yaml

Document = dict[str, Any]

# A later file replaces these lists, and extends all others.
REPLACED_LISTS = {"command", "entrypoint", "test"}
# These keys take either a mapping, or a list of `NAME` and `NAME=VALUE`.
MAPPINGS = {"annotations", "args", "depends_on", "environment", "labels", "networks"}
VARIABLE = re.compile(
    r"\$(?:\$|(?P<bare>\w+)|\{(?P<name>\w+)(?:(?P<operator>:?[-+?])(?P<other>(?:[^{}]|\{.*?\})*))?\})"
)


class Plain(str):
    """An unquoted scalar, which is passed on as written. PyYAML would turn `no` into false and `22:22` into 1342."""


@dataclass
class Override:
    """A value with the tag `!override`. The tag `!reset` gives `None`."""

    value: Any


def load(path: Path) -> Document:
    with path.open("rb") as file:
        document = yaml.load(file, _Loader) or {}
    if not isinstance(document, dict):
        raise ValueError(f"{path} is not a compose file")
    return document


def dump(document: Document) -> str:
    return yaml.dump(document, Dumper=_Dumper, sort_keys=False, allow_unicode=True, width=float("inf"))


def merge(base: Any, overlay: Any, key: str = "") -> Any:
    """Merges like `docker compose -f BASE -f OVERLAY`. The overlay is copied, so its anchors are no longer shared."""
    if isinstance(overlay, Override):
        return merge(None, overlay.value)
    if overlay is None:
        return base
    if base is not None:
        base = _long_form(base, key)
        overlay = _long_form(overlay, key)
    if isinstance(overlay, dict):
        merged = dict(base) if isinstance(base, dict) else {}
        for name, value in overlay.items():
            merged[name] = merge(merged.get(name), value, name)
            if value == Override(None):
                del merged[name]
        return merged
    if isinstance(overlay, list):
        items = [merge(None, item) for item in overlay]
        if not isinstance(base, list) or key in REPLACED_LISTS:
            return items
        identity = mount_target if key == "volumes" else str
        return list({identity(item): item for item in base + items}.values())
    return overlay


def expand(text: str, variables: Mapping[str, str]) -> str:
    """Fills in the variables of a path, which the client must know to upload it."""

    def replace(match: re.Match[str]) -> str:
        name = match["name"] or match["bare"]
        if name is None:
            return "$"
        operator = match["operator"] or ""
        is_set = bool(variables.get(name)) if operator.startswith(":") else name in variables
        if operator.endswith("+"):
            return expand(match["other"], variables) if is_set else ""
        if operator.endswith("?") and not is_set:
            raise ValueError(f"the variable {name} has no value: {match['other']}")
        return variables[name] if is_set else expand(match["other"] or "", variables)

    return VARIABLE.sub(replace, text)


def escape(text: str) -> str:
    """Keeps the coordinator from expanding variables in a text."""
    return text.replace("$", "$$")


def lookup(node: Any, *keys: str) -> Any:
    """A nested value, or `None` if the document has another shape."""
    for key in keys:
        node = node.get(key) if isinstance(node, dict) else None
    return node


def _long_form(value: Any, key: str) -> Any:
    if key == "build" and isinstance(value, str):
        return {"context": value}
    if key in ("env_file", "tmpfs") and isinstance(value, str):
        return [value]
    if key in MAPPINGS and isinstance(value, list):
        pairs = (str(item).partition("=") for item in value)
        return {name: text if has_value else None for name, has_value, text in pairs}
    return value


def mount_target(mount: Any) -> str:
    if isinstance(mount, dict):
        return str(mount.get("target"))
    # A colon inside `${NAME:-default}` separates nothing.
    parts: list[str] = re.split(r":(?![^{]*\})", str(mount))
    return parts[1] if len(parts) > 1 else parts[0]


class _Loader(yaml.SafeLoader):
    def scalar(self, node: Any) -> str:
        return str(node.value) if node.style else Plain(node.value)

    def override(self, node: Any) -> Override:
        if isinstance(node, yaml.MappingNode):
            return Override(self.construct_mapping(node, deep=True))
        if isinstance(node, yaml.SequenceNode):
            return Override(self.construct_sequence(node, deep=True))
        return Override(self.scalar(node))


class _Dumper(yaml.SafeDumper):
    # Without resolvers, PyYAML does not quote a `Plain` that looks like a number or a boolean.
    yaml_implicit_resolvers: dict[Any, Any] = {}

    def scalar(self, value: object) -> yaml.ScalarNode:
        text = value if isinstance(value, str) else "null" if value is None else str(value).lower()
        return self.represent_scalar(self.DEFAULT_SCALAR_TAG, str(text), style='"' if type(value) is str else None)


for _tag in ("str", "int", "float", "bool", "timestamp", "value"):
    _Loader.add_constructor(f"tag:yaml.org,2002:{_tag}", _Loader.scalar)
_Loader.add_constructor("!override", _Loader.override)
_Loader.add_constructor("!reset", lambda _loader, _node: Override(None))
for _type in (Plain, str, int, float, bool, type(None)):
    _Dumper.add_representer(_type, _Dumper.scalar)
