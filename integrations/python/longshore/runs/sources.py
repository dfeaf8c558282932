"""Lists the files of a source directory, without those that a `.longshoreignore` excludes.

The coordinator applies the ignore files again, and reports their invalid lines. They are applied here too, so that the
excluded files never leave this machine.
"""

import codecs
import os
import re
import subprocess
import warnings
from collections.abc import Collection, Iterator
from dataclasses import dataclass
from pathlib import Path

IGNORE_FILE = ".longshoreignore"
INIT_HEADER = b"# Steps get every file of the project except these. Longshore does not read .gitignore."
"""`longshore init` of 0.4.0 wrote this line above its copy of `.gitignore`."""
NAMES_MAX = 10
# `**` has a meaning of its own only as a whole segment of the path.
TOKEN = re.compile(r"(?<![^/])\*\*(?:/|$)|\[[!^]?+.[^]]*\]|\{[^{}]*\}|\\.|.")
WILDCARDS = {"**/": "(?:.*/)?", "**": ".+", "*": "[^/]*", "?": "[^/]"}


@dataclass(frozen=True)
class Rule:
    directory: Path
    """The directory of the ignore file."""
    pattern: re.Pattern[str]
    is_exception: bool
    is_for_directories: bool

    def matches(self, path: Path, is_directory: bool) -> bool:
        name = path.relative_to(self.directory).as_posix()
        return (is_directory or not self.is_for_directories) and self.pattern.fullmatch(name) is not None


def walk(directory: Path, inherited: tuple[Rule, ...] = ()) -> Iterator[Path]:
    """Yields the files, links and directories below `directory`. Links are not followed."""
    rules = (*inherited, *_read_rules(directory))
    for path in directory.iterdir():
        is_directory = path.is_dir() and not path.is_symlink()
        is_kept = next((rule.is_exception for rule in reversed(rules) if rule.matches(path, is_directory)), True)
        if (is_kept or path.name == IGNORE_FILE) and (is_directory or path.is_symlink() or path.is_file()):
            yield path
            if is_directory:
                yield from walk(path, rules)


def warn_of_tracked_files(kept: Collection[Path]) -> None:
    """Names the tracked files that an ignore file of `longshore init` hides. `kept` is what `walk` has yielded."""
    for file in kept:
        if file.name == IGNORE_FILE and file.is_file() and INIT_HEADER in file.read_bytes():
            tracked = (file.parent / name for name in _tracked_names(file.parent))
            if hidden := [str(path.relative_to(file.parent)) for path in tracked if path not in kept and path.exists()]:
                names = ", ".join(hidden[:NAMES_MAX]) + (f", … ({len(hidden)} in all)" if hidden[NAMES_MAX:] else "")
                advice = "if the rows need them, remove their patterns, and otherwise the comment at the top"
                warnings.warn(f"{file} hides files that Git tracks: {names}; {advice}", stacklevel=2)


def _tracked_names(directory: Path) -> list[str]:
    command = ["git", "-c", "core.fsmonitor=false", "ls-files", "-z", "--recurse-submodules"]
    try:
        listed = subprocess.run(command, cwd=directory, capture_output=True, check=False).stdout
    except FileNotFoundError:
        return []
    return os.fsdecode(listed).split("\0")[:-1]


def _read_rules(directory: Path) -> Iterator[Rule]:
    file = directory / IGNORE_FILE
    if not file.is_file():
        return
    content = file.read_bytes()
    is_utf16 = content.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE))
    try:
        for line in content.decode("utf-16" if is_utf16 else "utf-8-sig").splitlines():
            if line.strip() and not line.startswith("#"):
                yield _rule(directory, line if line.endswith("\\ ") else line.rstrip())
    except (UnicodeDecodeError, re.error) as error:
        raise ValueError(f"{file} cannot be used: {error}") from None


def _rule(directory: Path, line: str) -> Rule:
    if re.search(r"\\[^\W_]", line.replace("\\\\", "")):
        raise re.error(f"separate the directories of `{line}` with `/`, not with `\\`")
    glob = line.removeprefix("!").removesuffix("/")
    # As in Git, a pattern without a slash matches at any depth.
    glob = glob.removeprefix("/") if "/" in glob else f"**/{glob}"
    return Rule(directory, re.compile(_translate(glob), re.DOTALL), line.startswith("!"), line.endswith("/"))


def _translate(glob: str) -> str:
    return "".join(map(_translate_token, TOKEN.findall(glob)))


def _translate_token(token: str) -> str:
    if token in WILDCARDS or len(token) < 3:
        return WILDCARDS.get(token) or re.escape(token[-1])
    inner = token[1:-1]
    if token.startswith("{"):
        return f"(?:{'|'.join(map(_translate, inner.split(',')))})"
    negation, members = ("^", inner[1:]) if inner[0] in "!^" else ("", inner)
    return f"[{negation}{'-'.join(map(re.escape, members.split('-')))}]"
