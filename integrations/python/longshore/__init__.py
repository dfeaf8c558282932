"""Runs the sandboxes of evaluation harnesses on a Longshore fleet.

The providers `longshore.harbor` and `longshore.inspect` each describe a task as a `compose` file. `project` finds the
local files that the compose file needs, and `uploads` sends them to the `coordinator`. `sandbox` then creates the
sandbox and runs `commands` in it. `errors` tells the fleet's faults from a task's own.
"""

from .errors import FleetError, RefusedError

__all__ = ["FleetError", "RefusedError"]
