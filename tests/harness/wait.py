"""Waiting with a time limit."""

import time
from collections.abc import Callable

TIMEOUT_S = 300  # far longer than anything here takes


def until[Found](what: str, condition: Callable[[], Found], seconds: float = TIMEOUT_S) -> Found:
    """Polls until the condition holds, and returns its value. Use it when there is no event to wait for."""
    deadline = time.monotonic() + seconds
    while True:
        began = time.monotonic()
        if found := condition():
            return found
        assert time.monotonic() < deadline, f"waited in vain until {what}"
        # A costly condition gets at most half of a processor, which the awaited work needs too.
        time.sleep(min(max(0.05, time.monotonic() - began), 0.5))
