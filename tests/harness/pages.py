"""The commands that a page of the documentation shows."""

from .machine import ROOT


def commands_of(page: str) -> dict[str, str]:
    """A script for each heading of the second level that has commands."""
    scripts: dict[str, str] = {}
    heading = ""
    for line in (ROOT / page).read_text().splitlines():
        if line.startswith("## "):
            heading = line.removeprefix("## ")
        elif line.startswith("$ "):
            scripts[heading] = scripts.get(heading, "") + line.removeprefix("$ ") + "\n"
    return scripts
