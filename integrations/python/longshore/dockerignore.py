"""Applies a `.dockerignore`, so that the files it lists never leave this machine."""

import posixpath
import re
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

TOKEN = re.compile(r"\*\*/?|\[[^]]+\]|\\.|.")
WILDCARDS = {"**/": "(?:.*/)?", "**": ".*", "*": "[^/]*", "?": "[^/]"}


@dataclass(frozen=True)
class Rule:
    pattern: re.Pattern[str]
    is_exception: bool


def walk(root: Path, ignore_file: Path | None) -> Iterator[Path]:
    """Yields what is below `root` and not ignored. Links are not followed."""
    lines = ignore_file.read_text("utf-8-sig", errors="replace").splitlines() if ignore_file else []
    rules = [_rule(line.strip()) for line in lines if line.strip() and not line.startswith("#")]
    has_exceptions = any(rule.is_exception for rule in rules)
    directories = [root] if root.is_dir() else []
    while directories:
        for path in directories.pop().iterdir():
            name = path.relative_to(root).as_posix()
            is_kept = next((rule.is_exception for rule in reversed(rules) if rule.pattern.fullmatch(name)), True)
            if is_kept:
                yield path
            # Unlike Git, Docker lets an exception bring back a file of an ignored directory.
            if (is_kept or has_exceptions) and not path.is_symlink() and path.is_dir():
                directories.append(path)


def _rule(line: str) -> Rule:
    glob = posixpath.normpath(line.removeprefix("!").strip()).lstrip("/")
    pattern = "".join(_translate(token) for token in TOKEN.findall(glob))
    return Rule(re.compile(f"{pattern}(?:/.*)?", re.DOTALL), is_exception=line.startswith("!"))


def _translate(token: str) -> str:
    if token.startswith("[") and token.endswith("]"):
        return token
    return WILDCARDS.get(token) or re.escape(token[-1])
