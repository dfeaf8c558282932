"""The scores of a run, as the coordinator computes them."""

from dataclasses import dataclass, field
from typing import Any, Self


@dataclass(frozen=True)
class Summary:
    """What `longshore results` prints. Rates and means cover only the results that passed or failed."""

    total: int
    """The number of rows times their repeats."""
    counts: dict[str, int]
    """The number of results with each verdict."""
    pass_rate: float | None
    """From 0 to 1. `None` if no row has a score."""
    interval: tuple[float, float] | None
    """The 95% confidence interval of the pass rate."""
    pass_at_k: dict[int, float]
    """Empty without `repeat` or `samples`."""
    means: dict[str, float]
    """The mean of each numeric value."""
    pass_rate_low: float | None = None
    """The pass rate if every `infra` and `unscored` result had failed. `None` from a coordinator before 0.5.0."""
    pass_rate_high: float | None = None
    """The pass rate if every `infra` and `unscored` result had passed."""
    pass_at_k_range: dict[int, tuple[float, float]] = field(default_factory=dict)
    """The lowest and the highest pass@k that those results allow."""
    restarted: int = 0
    """How many results come from a second answer, because the files of the first were lost."""

    @classmethod
    def from_json(cls, summary: dict[str, Any]) -> Self:
        scores = summary["scores"]
        rate = scores["pass_rate"]
        return cls(
            total=summary["total"] or 0,
            counts=scores["counts"],
            pass_rate=rate["rate"] if rate else None,
            interval=(rate["low"], rate["high"]) if rate else None,
            pass_at_k={it["k"]: it["rate"] for it in scores["pass_at_k"]},
            means={name: it["mean"] for name, it in scores["means"].items()},
            pass_rate_low=scores.get("pass_rate_low"),
            pass_rate_high=scores.get("pass_rate_high"),
            pass_at_k_range={
                it["k"]: (it["rate_low"], it["rate_high"]) for it in scores["pass_at_k"] if "rate_low" in it
            },
            restarted=summary.get("restarted", 0),
        )
