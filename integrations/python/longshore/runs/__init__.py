"""Runs a command for each row of a data set, and reads the results. Every call blocks, also inside an event loop.

`submit` packs a `data_file` and the `sources`, and posts a `pipeline` through a `session`. Python's own `rows` and
their `values` become JSON lines. The resulting `run` shows its `progress`, and returns a `summary`, records, or a
`frame` for pandas. `find` looks up an earlier run.
"""

from .find import get_run
from .run import Run
from .submit import batch
from .summary import Summary

__all__ = ["Run", "Summary", "batch", "get_run"]
