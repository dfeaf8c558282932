"""Prints the largest memory, in MiB, of `longshore batch` and its child processes with large data files.

    data_files.py LONGSHORE IMAGE DIRECTORY ours|baseline

It needs pyarrow and a Docker Engine, and works with a debug build too. The figures are those of rows/data_files.rs.
"""

import contextlib
import json
import os
import re
import subprocess
import sys
import tempfile
import time
from pathlib import Path

import pyarrow.json
import pyarrow.parquet

longshore, image, folder, side = sys.argv[1:]


def peak_mib(file, *flags):
    """The sum of each process's own peak, which is no less than the peak of their sum."""
    peaks = {}
    with tempfile.TemporaryDirectory(dir=folder) as state:
        command = [longshore, "batch", file, "--image", image, "--key", "id", "--min-passed", "100%", *flags]
        env = os.environ | {"LONGSHORE_STATE": state}
        process = subprocess.Popen([*command, "--", "sh", "-c", ":"], env=env, stdout=sys.stderr)
        while process.poll() is None:
            # A process or a thread may end at any moment.
            with contextlib.suppress(OSError):
                children = " ".join(it.read_text() for it in Path(f"/proc/{process.pid}/task").glob("*/children"))
                for pid in [process.pid, *children.split()]:
                    for kib in re.findall(r"VmHWM:\s+(\d+)", Path(f"/proc/{pid}/status").read_text()):
                        peaks[pid] = int(kib)
            time.sleep(0.05)
    assert process.returncode == 0
    return sum(peaks.values()) / 1024


def json_lines(name, rows):
    with Path(folder, name).open("w") as file:
        file.writelines(json.dumps(row) + "\n" for row in rows)
    return Path(folder, name)


def more_for_parquet():
    """The whole file is read and checked, though only one row runs."""
    rows = ({"id": n, "text": os.urandom(50).hex(), "meta": {"tests": [n, None]}} for n in range(1_000_000))
    lines = json_lines("million.jsonl", rows)
    of_lines = peak_mib(lines, "--limit", "1")
    if side == "baseline":
        return of_lines
    pyarrow.parquet.write_table(pyarrow.json.read_json(lines), lines.with_suffix(".parquet"))
    return peak_mib(lines.with_suffix(".parquet"), "--limit", "1") - of_lines


def with_large_rows():
    rows = ({"id": n, "text": "x" * (63 << 20)} for n in range(12 if side == "ours" else 2))
    return peak_mib(json_lines("large.jsonl", rows))


print(more_for_parquet(), with_large_rows())
