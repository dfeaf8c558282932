"""Packs a source directory, without the files that a `.longshoreignore` excludes.

The coordinator applies the ignore files again, and reports their invalid lines. They are applied here too, so that the
excluded files never leave this machine.
"""

import io
import re
import tarfile
import warnings
from collections.abc import Iterator
from functools import cached_property
from pathlib import Path

from ..uploads import add_entries, owned_by_root
from .copied_lines import HEADER, InitFile, has_header, trimmed
from .ignore_rules import IGNORE_FILE, Rule, decode_lines, parse

# Enough to recognise the files, and few enough for one line.
NAMES_MAX = 10


def add_source(tar: tarfile.TarFile, name: str, directory: Path) -> None:
    """Adds a directory's files, links and directories under `name`. Links are not followed."""
    walk = Walk()
    paths = [directory, *walk.below(directory)]
    rewritten = {}
    for file in walk.ignore_files:
        file.warn()
        # The coordinator has no history, so with the copied lines it would hide the tracked files again.
        if walk.has_passed_copied_line and (file.by_init or file.is_hidden):
            rewritten[file.path] = file.for_coordinator()
    paths += [file.path for file in walk.ignore_files if file.is_hidden]
    entries = {Path(name, path.relative_to(directory)).as_posix(): path for path in paths}
    add_entries(tar, {member: path for member, path in entries.items() if path not in rewritten})
    for member, path in entries.items():
        if path in rewritten:
            header = owned_by_root(tar.gettarinfo(path.resolve(), member))
            header.type, header.linkname, header.size = tarfile.REGTYPE, "", len(rewritten[path])
            tar.addfile(header, io.BytesIO(rewritten[path]))


class IgnoreFile:
    def __init__(self, path: Path) -> None:
        self.path = path
        try:
            self.lines = decode_lines(path.read_bytes())
            self.rules = parse(self.lines)
        except (UnicodeDecodeError, re.error) as error:
            raise ValueError(f"{path} cannot be used: {error}") from None
        self.by_init = InitFile(path.parent, self.lines) if has_header(self.lines) else None
        self.is_hidden = False
        """Whether the steps do not get this file. The coordinator needs its exceptions all the same."""
        self.doubtful: list[Path] = []
        """What the file hides, although it might be meant for the steps."""

    @cached_property
    def rules_for_tracked(self) -> list[Rule]:
        return parse(self.by_init.without_copied_lines()) if self.by_init else self.rules

    def for_coordinator(self) -> bytes:
        lines = self.by_init.without_copied_lines() if self.by_init else self.lines
        if self.is_hidden:
            lines = [*(line for line in lines if trimmed(line) != HEADER), f"/{IGNORE_FILE}"]
        return "\n".join([*lines, ""]).encode()

    def warn(self) -> None:
        if hidden := [str(path.relative_to(self.path.parent)) for path in self.doubtful]:
            names = ", ".join(hidden[:NAMES_MAX]) + (f", … ({len(hidden)} in all)" if hidden[NAMES_MAX:] else "")
            advice = "if the rows need them, remove their patterns, and otherwise the comment at the top"
            warnings.warn(f"{self.path} hides files that Git tracks: {names}; {advice}", stacklevel=2)


class Walk:
    """Selects the same files as `coordinator/inputs/src/sources/ignore_file.rs`."""

    def __init__(self) -> None:
        self.ignore_files: list[IgnoreFile] = []
        self.has_passed_copied_line = False

    def below(self, directory: Path, files: tuple[IgnoreFile, ...] = (), is_ignored: bool = False) -> Iterator[Path]:
        """`files` are the ignore files above. An ignored directory is entered for the sake of its tracked files."""
        if (directory / IGNORE_FILE).is_file():
            files = (*files, IgnoreFile(directory / IGNORE_FILE))
            self.ignore_files.append(files[-1])
        for path in sorted(directory.iterdir()):
            is_matched = is_ignored or _hiding(files, path, is_tracked=False) is not None
            if is_matched and not _is_kept_as_tracked(files, path):
                if files[-1].path == path:
                    files[-1].is_hidden = True
            elif _is_directory(path) or path.is_symlink() or path.is_file():
                self.has_passed_copied_line |= is_matched
                yield path
                if _is_directory(path):
                    yield from self.below(path, files, is_matched)


def _is_kept_as_tracked(files: tuple[IgnoreFile, ...], path: Path) -> bool:
    """Whether only copied lines hide a tracked file. Notes the file if that cannot be told."""
    outermost = next((file.by_init for file in files if file.by_init), None)
    is_tracked = outermost.is_tracked(path) if outermost else False
    if is_tracked is False:
        return False
    hidden_by = _hiding(files, path, bool(is_tracked))
    if hidden_by is None:
        return True
    file, rule = hidden_by
    if file.by_init and file.by_init.author_of(rule.line) != "person":
        file.doubtful += _tracked_below(file.by_init, path) if is_tracked else [path]
    return False


def _hiding(files: tuple[IgnoreFile, ...], path: Path, is_tracked: bool) -> tuple[IgnoreFile, Rule] | None:
    """The file and the rule that hide a path, if the nearest matching rule is no exception."""
    is_directory = _is_directory(path)
    for file in reversed(files):
        name = path.relative_to(file.path.parent)
        for rule in reversed(file.rules_for_tracked if is_tracked else file.rules):
            if rule.matches(name, is_directory):
                return None if rule.is_exception else (file, rule)
    return None


def _tracked_below(by_init: InitFile, path: Path) -> list[Path]:
    if by_init.is_tracked(path) is False:
        return []
    if not _is_directory(path):
        return [path]
    return [file for child in sorted(path.iterdir()) for file in _tracked_below(by_init, child)]


def _is_directory(path: Path) -> bool:
    return path.is_dir() and not path.is_symlink()
