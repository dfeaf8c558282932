"""Puts the rows into a batch's archive. The coordinator reads a data file as `longshore batch` does."""

import glob
import os
import re
import tarfile
import tempfile
from dataclasses import dataclass
from pathlib import Path
from typing import IO, Self

from .rows import write_rows

# The name of a user's data in the archive. It is fixed, because the coordinator would evaluate `${{ }}` in a name.
DATA = "rows-data"


@dataclass(frozen=True)
class PythonRows:
    """Rows that are Python objects, and are written as JSON lines."""

    rows: object
    name = "rows.jsonl"
    """The `file` of `for_each`."""

    def add_to(self, tar: tarfile.TarFile) -> None:
        with tempfile.TemporaryFile() as lines:
            write_rows(self.rows, lines)
            _add(tar, self.name, lines)

    def explain(self, message: str) -> str:
        """Names rows in place of lines, because the user never saw the file."""
        return message.replace(f"{self.name}, line ", "row ").replace("a row in line ", "row ")

    def hides(self, warning: str) -> bool:
        """The coordinator reports what it assumes about a data file, but the format of this one is certain."""
        return warning.startswith(f"{self.name}: ")


@dataclass(frozen=True)
class DataFiles:
    """A data file, a directory of shards, or the shards that a pattern selects."""

    name: str
    """The `file` of `for_each`."""
    written: str
    files: dict[str, Path]
    """Each file by its name in the archive."""

    @classmethod
    def find(cls, written: str) -> Self:
        path = Path(written).expanduser()
        if path.is_file():
            # The extension decides a format that the content leaves open.
            name = DATA + "".join(it for it in path.suffixes[-2:] if re.fullmatch(r"\.\w+", it))
            return cls(name, written, {name: path})
        name, directory, pattern = DATA, path, "**"
        if not path.is_dir():
            at = next((at for at, part in enumerate(path.parts) if "*" in part), None)
            if at is None:
                raise FileNotFoundError(f"rows: {written[:200]!r} is neither a file nor a directory")
            directory, pattern = Path(*path.parts[:at]), "/".join(path.parts[at:])
            name = f"{DATA}/{pattern}"
        # Like the coordinator, this leaves out hidden files.
        found = {f"{DATA}/{it}": directory / it for it in glob.glob(pattern, root_dir=directory, recursive=True)}
        if not (files := {shard: file for shard, file in found.items() if not file.is_dir()}):
            raise FileNotFoundError(f"rows: {written!r} has no data files")
        return cls(name, written, files)

    def add_to(self, tar: tarfile.TarFile) -> None:
        """Follows links, because Hugging Face's cache has one for each shard."""
        for name, path in sorted(self.files.items()):
            with path.open("rb") as file:
                _add(tar, name, file)

    def explain(self, message: str) -> str:
        return message.replace(self.name, self.written)

    def hides(self, _warning: str) -> bool:
        return False


Data = PythonRows | DataFiles


def data_of(rows: object) -> Data:
    return DataFiles.find(os.fsdecode(rows)) if isinstance(rows, str | os.PathLike) else PythonRows(rows)


def _add(tar: tarfile.TarFile, name: str, file: IO[bytes]) -> None:
    header = tarfile.TarInfo(name)
    header.size = file.seek(0, os.SEEK_END)
    file.seek(0)
    tar.addfile(header, file)
