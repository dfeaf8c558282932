"""Draws a dashboard from Prometheus' answers, in Grafana's layout."""

import textwrap
from pathlib import Path

import numpy as np
from matplotlib.axes import Axes
from matplotlib.backends.backend_agg import FigureCanvasAgg
from matplotlib.figure import Figure
from matplotlib.patches import Rectangle
from matplotlib.ticker import MaxNLocator, MultipleLocator
from PIL import Image

from .dashboards import answer, legend
from .generate import COLUMNS
from .prometheus import Prometheus

# In pixels.
WIDTH, CELL_HEIGHT, HEADER, GAP = 1440, 34, 64, 5
DPI = 100

COLORS = {"green": "#2e8540", "orange": "#e08700", "red": "#d32f2f", "purple": "#8f3bb8", "gray": "#999999"}
COLORS |= {"text": "#24292e", "dim": "#666c73"}
PALETTE = ["#3274d9", "#56a64b", "#e0b400", "#a352cc", "#ff780a", "#19a5b8"]
PALETTE += ["#e02f44", "#8a6d3b", "#777777", "#f28cb8", "#1f3a68", "#a3c93a"]

Lines = list[tuple[str, np.ndarray]]


def draw(prometheus: Prometheus, dashboard: dict, start: int, end: int, file: Path) -> None:
    height = (
        HEADER + GAP + CELL_HEIGHT * max(each["gridPos"]["y"] + each["gridPos"]["h"] for each in dashboard["panels"])
    )
    figure = Figure(figsize=(WIDTH / DPI, height / DPI), dpi=DPI, facecolor="#f4f5f5")
    page = figure.add_axes((0, 0, 1, 1), xlim=(0, WIDTH), ylim=(height, 0))
    page.axis("off")
    page.text(12, 30, dashboard["title"], size=15, weight="bold")
    page.text(12, 52, dashboard["description"], size=9, color=COLORS["dim"])
    page.text(
        WIDTH - 12,
        30,
        "Drawn from Prometheus' answers: a test fleet, staged faults",
        size=9,
        color=COLORS["dim"],
        ha="right",
    )
    for panel in dashboard["panels"]:
        lines = [
            (legend(target, series), samples(series, start, end))
            for target in panel.get("targets", [])
            for series in answer(prometheus, dashboard, target["expr"], start, end)
        ]
        draw_panel(page, panel, lines)
    canvas = FigureCanvasAgg(figure)
    canvas.draw()
    # A palette makes the file a third of the size.
    picture = Image.fromarray(np.asarray(canvas.buffer_rgba())).convert("RGB")
    picture.quantize(256, Image.Quantize.FASTOCTREE, dither=Image.Dither.NONE).save(file, optimize=True)


def samples(series: dict, start: int, end: int) -> np.ndarray:
    values = dict(series["values"])
    return np.array([float(values.get(second, "nan")) for second in range(start, end + 1)])


def draw_panel(page: Axes, panel: dict, lines: Lines) -> None:
    grid = panel["gridPos"]
    x, y = grid["x"] * WIDTH / COLUMNS + GAP, HEADER + grid["y"] * CELL_HEIGHT + GAP
    width, height = grid["w"] * WIDTH / COLUMNS - 2 * GAP, grid["h"] * CELL_HEIGHT - 2 * GAP
    if panel["type"] == "row":
        page.text(x + 7, y + 20, panel["title"], size=12, weight="bold")
        return
    page.add_patch(Rectangle((x, y), width, height, facecolor="white", edgecolor="#d8d9da", linewidth=0.7))
    page.text(x + 10, y + 20, panel["title"], size=9.5, weight="bold")
    page.text(x + 10, y + 27, textwrap.fill(panel["description"], int(width / 6.2)), size=8, va="top", c=COLORS["dim"])
    inside = (x, y + 56, width, height - 62) if panel["type"] == "stat" else (x + 68, y + 62, width - 82, height - 120)
    axes = page.inset_axes(inside, transform=page.transData)
    axes.spines[:].set_visible(False)
    axes.tick_params(length=0, labelsize=7.5, labelcolor=COLORS["dim"])
    axes.xaxis.set_major_locator(MultipleLocator(60))
    axes.xaxis.set_major_formatter(lambda second, _: f"{second / 60:.0f} min")
    {"stat": draw_stat, "timeseries": draw_timeseries, "heatmap": draw_heatmap}[panel["type"]](axes, panel, lines)


def draw_stat(axes: Axes, panel: dict, lines: Lines) -> None:
    axes.axis("off")
    field = panel["fieldConfig"]["defaults"]
    # The very last scrape may have timed out.
    now = [(name, known[-1]) for name, values in lines if len(known := values[np.isfinite(values)])]
    for index, (name, value) in enumerate(now):
        reached = [step for step in field["thresholds"]["steps"] if step["value"] is None or value >= step["value"]]
        x = (index + 0.5) / len(now)
        axes.text(x, 0.2, with_unit(value, field["unit"]), size=24, ha="center", color=COLORS[reached[-1]["color"]])
        if panel["options"]["textMode"] == "value_and_name":
            axes.text(x, 0.8, name, size=10, ha="center")


def draw_timeseries(axes: Axes, panel: dict, lines: Lines) -> None:
    field = panel["fieldConfig"]["defaults"]
    seconds = np.arange(len(lines[0][1]))
    colors = {name: PALETTE[index % len(PALETTE)] for index, (name, _) in enumerate(lines)}
    for override in panel["fieldConfig"]["overrides"]:
        colors[override["matcher"]["options"]] = COLORS[override["properties"][0]["value"]["fixedColor"]]
    # Series that never leave zero would only crowd the legend.
    lines = [line for line in lines if np.nan_to_num(line[1]).any()] or lines[:2]
    below = np.zeros(len(seconds))
    for name, values in lines:
        color = colors[name]
        if field["custom"]["stacking"]["mode"] == "normal":
            above = below + np.nan_to_num(values)
            axes.fill_between(seconds, below, above, color=color, alpha=0.7, linewidth=0, label=name)
            below = above
        else:
            axes.plot(seconds, values, color=color, linewidth=1.2, label=name, clip_on="max" in field)
    axes.set(xlim=(0, seconds[-1]), ylim=(0, 1.05 * field.get("max", axes.dataLim.y1 or 1)))
    for step in field["thresholds"]["steps"][1:]:
        axes.axhline(step["value"], color=COLORS[step["color"]], linewidth=0.8, linestyle="--")
    axes.grid(color="#e8e9ea", linewidth=0.6)
    axes.set_axisbelow(True)
    axes.yaxis.set_major_locator(MaxNLocator(5, steps=[1, 2, 5, 10]))
    axes.yaxis.set_major_formatter(lambda value, _: with_unit(value, field["unit"]))
    look = {"fontsize": 7.5, "frameon": False, "handlelength": 1, "columnspacing": 1, "labelspacing": 0.2}
    axes.legend(loc="upper left", bbox_to_anchor=(-0.1, -0.1), ncols=5, **look)


def draw_heatmap(axes: Axes, panel: dict, lines: Lines) -> None:
    buckets = sorted((float(bound), values) for bound, values in lines)
    # Prometheus' buckets are cumulative.
    counts = np.diff([values for _, values in buckets], axis=0, prepend=0)
    axes.pcolormesh(np.ma.masked_less(counts, 1e-9), cmap="Blues", vmin=-np.nanmax(counts) / 3)
    bounds = [(row, bound) for row, (bound, _) in enumerate(buckets[:-1], 1)][::2]
    unit = panel["options"]["yAxis"]["unit"]
    axes.set_yticks([row for row, _ in bounds], [with_unit(bound, unit) for _, bound in bounds])


def with_unit(value: float, unit: str) -> str:
    if unit == "percentunit":
        return f"{value:.0%}"
    scales = {
        "short": [(1, ""), (1e3, "K")],
        "s": [(1e-3, "ms"), (1, "s"), (60, "min"), (3600, "h")],
        "decbytes": [(1, "B"), (1e3, "kB"), (1e6, "MB"), (1e9, "GB"), (1e12, "TB")],
        "Bps": [(1, "B/s"), (1e3, "kB/s"), (1e6, "MB/s")],
    }[unit]
    scale, name = max((each for each in scales if each[0] <= (value or 1)), default=scales[0])
    return f"{round(value / scale, 2):.4g} {name}".strip()
