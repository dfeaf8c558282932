#!/bin/bash
cat >/app/stats.py <<'END'
def median(values: list[float]) -> float:
    ordered = sorted(values)
    return (ordered[len(values) // 2] + ordered[(len(values) - 1) // 2]) / 2
END
