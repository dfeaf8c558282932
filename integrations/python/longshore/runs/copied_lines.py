"""Tells the lines that `longshore init` of 0.4.0 copied from `.gitignore` from those that a person added.

A copied line must not hide a tracked file, whereas a person's line must, because it may protect a secret. The command
line decides in the same way, in `coordinator/inputs/src/sources/copied_lines.rs`.
"""

import os
import re
import subprocess
from collections.abc import Iterable, Iterator
from functools import cached_property
from pathlib import Path
from typing import Literal

from .ignore_rules import IGNORE_FILE, decode_lines

HEADER = "# Steps get every file of the project except these. Longshore does not read .gitignore."
# Prints a zero byte for each commit, newest first, its refs, and the lines that it changed.
# The other options override a user's settings.
LOG = "log --format=%x00%D --patch --unified=0 --root --no-renames --no-color --no-ext-diff --no-textconv"
# In a Git hook, these variables select the hook's repository regardless of the directory.
HOOK_VARIABLES = ("GIT_DIR", "GIT_WORK_TREE", "GIT_INDEX_FILE")
GITLINK = "160000 "


class InitFile:
    """An ignore file that `init` began. Git is asked only once the file hides something."""

    def __init__(self, directory: Path, lines: list[str]) -> None:
        self.directory, self.lines = directory, lines

    def is_tracked(self, path: Path) -> bool | None:
        """Whether Git tracks the file at `path`, or a file below it. `None` if Git has failed."""
        name = path.relative_to(self.directory)
        if ".git" in name.parts:
            return False
        return None if self._tracked is None else name in self._tracked

    def author_of(self, line: str) -> Literal["init", "person", "unknown"]:
        if self._first_lines is None:
            return "unknown"
        is_first, is_of_gitignore = trimmed(line) in self._first_lines, trimmed(line) in self._gitignore_lines
        if is_first != is_of_gitignore:
            return "unknown"
        return "init" if is_first else "person"

    def without_copied_lines(self) -> list[str]:
        """The lines, without the copied ones that hide something."""
        return [line for line in self.lines if line.startswith(("!", "#")) or self.author_of(line) != "init"]

    @cached_property
    def _tracked(self) -> set[Path] | None:
        real = self.directory.resolve()
        if not any((above / ".git").exists() for above in (real, *real.parents)):
            return set()
        try:
            names = [path.relative_to(self.directory) for path in _tracked_files(self.directory)]
        except LookupError:
            return None
        return {above for name in names for above in (name, *name.parents)}

    @cached_property
    def _first_lines(self) -> set[str] | None:
        """The lines of the commit that added the header. `None` if that commit cannot be read."""
        for added, is_cut_off in self._changes(IGNORE_FILE):
            if HEADER in added:
                return None if is_cut_off else added
        # The log has no lines of a file that Git takes for binary, such as one in UTF-16.
        committed = _lines_of(_git(self.directory, "cat-file", "blob", f"HEAD:./{IGNORE_FILE}") or b"")
        return None if committed is None or HEADER in committed else set(map(trimmed, self.lines))

    @cached_property
    def _gitignore_lines(self) -> set[str]:
        """Every line that `.gitignore` has had."""
        file = self.directory / ".gitignore"
        current = _lines_of(file.read_bytes()) if file.is_file() else None
        return (current or set()).union(*(added for added, _ in self._changes(file.name)))

    def _changes(self, name: str) -> Iterator[tuple[set[str], bool]]:
        """Yields the lines that each commit added, and whether the commit is the oldest of a shallow clone."""
        log = _git(self.directory, *LOG.split(), "--no-show-signature", "HEAD", "--", name) or b""
        for commit in log.decode(errors="replace").split("\0"):
            yield _changed_lines(commit, "+") - _changed_lines(commit, "-"), commit.startswith("grafted")


def has_header(lines: Iterable[str]) -> bool:
    return HEADER in map(trimmed, lines)


def trimmed(line: str) -> str:
    """Removes what an editor may have added to a line."""
    return line.lstrip("\ufeff").rstrip()


def _lines_of(content: bytes) -> set[str] | None:
    try:
        return set(map(trimmed, decode_lines(content)))
    except UnicodeDecodeError:
        return None


def _changed_lines(commit: str, sign: str) -> set[str]:
    changed = re.findall(rf"^[{sign}](.*)", commit, re.MULTILINE)
    return {trimmed(line) for text in changed for line in text.split("\r")}


def _tracked_files(directory: Path) -> Iterator[Path]:
    """Includes the files of submodules. Raises `LookupError` if Git fails."""
    listed = _git(directory, "ls-files", "-z", "--stage")
    if listed is None:
        raise LookupError(directory)
    # Each record is `MODE ID STAGE`, a tab, and the path.
    for record in os.fsdecode(listed).split("\0")[:-1]:
        path = directory / record.partition("\t")[2]
        yield path
        if record.startswith(GITLINK) and not path.is_symlink() and (path / ".git").exists():
            yield from _tracked_files(path)


def _git(directory: Path, *arguments: str) -> bytes | None:
    """Returns Git's output, or `None` if Git is missing or fails."""
    env = {name: value for name, value in os.environ.items() if name not in HOOK_VARIABLES}
    # A downloaded directory can be a repository whose `core.fsmonitor` names any program.
    command = ["git", "-c", "core.fsmonitor=false", *arguments]
    try:
        ended = subprocess.run(
            command, cwd=directory, env=env, stdin=subprocess.DEVNULL, capture_output=True, check=False
        )
    except OSError:
        return None
    return None if ended.returncode else ended.stdout
