"""Reads and matches the lines of a `.longshoreignore`, as the command line does."""

import codecs
import os
import re
from dataclasses import dataclass
from pathlib import Path

IGNORE_FILE = ".longshoreignore"
# `**` has a meaning of its own only as a whole segment of the path.
TOKEN = re.compile(r"(?<![^/])\*\*(?:/|$)|\[[!^]?+(?:\[:\w+:\]|.)(?:\[:\w+:\]|[^]])*\]|\{[^{}]*\}|\\.|.")
WILDCARDS = {"**/": "(?:.*/)?", "**": ".+", "*": "[^/]*", "?": "[^/]"}
# The members of each class, except `/`.
CLASSES = {
    "[:alnum:]": "0-9A-Za-z",
    "[:alpha:]": "A-Za-z",
    "[:blank:]": "\t ",
    "[:cntrl:]": "\x01-\x1f\x7f",
    "[:digit:]": "0-9",
    "[:graph:]": "0-~!-.",
    "[:lower:]": "a-z",
    "[:print:]": "0-~ -.",
    "[:punct:]": ":-@!-.[-`{-~",
    "[:space:]": "\t\n\r ",
    "[:upper:]": "A-Z",
    "[:xdigit:]": "0-9A-Fa-f",
}


@dataclass(frozen=True)
class Rule:
    line: str
    pattern: re.Pattern[str]

    @property
    def is_exception(self) -> bool:
        return self.line.startswith("!")

    def matches(self, name: Path, is_directory: bool) -> bool:
        """`name` is relative to the directory of the ignore file."""
        is_match = self.pattern.fullmatch(_by_bytes(os.fsencode(name))) is not None
        return is_match and (is_directory or not self.line.endswith("/"))


def decode_lines(content: bytes) -> list[str]:
    """Decodes UTF-8 and UTF-16. Without a byte order mark, a zero byte in the first character means UTF-16."""
    if content.startswith(codecs.BOM_UTF16_LE) or content[1:2] == b"\0":
        encoding = "utf-16-le"
    elif content.startswith((codecs.BOM_UTF16_BE, b"\0")):
        encoding = "utf-16-be"
    else:
        encoding = "utf-8"
    # Concatenating files leaves a mark at the start of a line.
    return [line.removeprefix("\ufeff") for line in re.split(r"\r\n?|\n", content.decode(encoding))]


def parse(lines: list[str]) -> list[Rule]:
    """Raises `re.error` for an invalid line."""
    patterns = (line for line in lines if line.strip() and not line.startswith("#"))
    return [_rule(line if line.endswith("\\ ") else line.rstrip()) for line in patterns]


def _rule(line: str) -> Rule:
    if re.search(r"\\[^\W_]", line.replace("\\\\", "")):
        raise re.error(f"separate the directories of `{line}` with `/`, not with `\\`")
    glob = line.removeprefix("!").removesuffix("/")
    # As in Git, a pattern without a slash matches at any depth.
    glob = glob.removeprefix("/") if "/" in glob else f"**/{glob}"
    return Rule(line, re.compile(_translate(_by_bytes(glob.encode())), re.DOTALL))


def _by_bytes(text: bytes) -> str:
    """Has a character for each byte, because Git's `?` and `[…]` match one byte."""
    return text.decode("latin-1")


def _translate(glob: str) -> str:
    return "".join(map(_translate_token, TOKEN.findall(glob)))


def _translate_token(token: str) -> str:
    if token in WILDCARDS or len(token) < 3:
        return WILDCARDS.get(token) or re.escape(token[-1])
    inner = token[1:-1]
    if token.startswith("{"):
        return f"(?:{'|'.join(map(_translate, inner.split(',')))})"
    negation, members = ("^", inner[1:]) if inner[0] in "!^" else ("", inner)
    members = re.sub(r"\[:\w+:\]", lambda name: CLASSES.get(name[0], name[0]), members)
    return f"{'(?!/)' if negation else ''}[{negation}{'-'.join(map(re.escape, members.split('-')))}]"
