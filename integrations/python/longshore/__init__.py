"""Runs batches, and the sandboxes of evaluation harnesses, on a Longshore fleet.

`batch` runs a command for each row of a list, a DataFrame or a Hugging Face data set, and `get_run` finds an earlier
run. Both are in `runs`.

The providers `longshore.harbor` and `longshore.inspect` each describe a task as a `compose` file. `project` finds the
local files that the compose file needs, and `uploads` sends them to the `coordinator`. `sandbox` then creates the
sandbox and runs `commands` in it. `errors` tells the fleet's faults from a task's own.
"""

from .errors import FleetError, PrepareError, RefusedError, UnscoredWarning
from .runs import Run, Summary, batch, get_run

__all__ = ["FleetError", "PrepareError", "RefusedError", "Run", "Summary", "UnscoredWarning", "batch", "get_run"]
