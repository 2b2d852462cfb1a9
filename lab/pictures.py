"""Draws the results as SVG charts that follow the reader's light or dark theme. Needs matplotlib, from the extra
``lab``.
"""

import html
import textwrap
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import asdict
from io import StringIO
from pathlib import Path
from typing import Any

from ..common.host.optional_packages import extra

with extra("lab", "a picture"):
    import matplotlib as mpl
    from matplotlib.axes import Axes
    from matplotlib.figure import Figure

from .commit import Commit, latency_breakdown, typical_commit
from .prediction import quantile
from .study import Findings, Forecast
from .text_report import format_breakdown
from .units import duration
from .variation import WITHIN_NOISE, Row
from .variation_report import format_latency

_INK = "#1f2328"
_THEME = f"<style>:root{{--ink:{_INK}}}@media(prefers-color-scheme:dark){{:root{{--ink:#e6edf3}}}}</style>"
_COLOURS = {
    "network": "#3b8fd1",
    "disk": "#e08a2e",
    "program": "#3fa67a",
    "waiting": "#9a8fb8",
    "unexplained": "#8c959f",
}
_TAIL_COLOUR = "#c4675f"
_CAPTION_CHARACTERS = 110
_STYLE: Any = {
    "font.size": 10, "font.family": "sans-serif", "svg.fonttype": "none", "svg.hashsalt": "caveau",
    "text.color": _INK, "axes.labelcolor": _INK, "axes.edgecolor": _INK, "xtick.color": _INK, "ytick.color": _INK,
    "axes.spines.top": False, "axes.spines.right": False, "axes.spines.left": False, "ytick.major.size": 0,
    "axes.titlelocation": "left", "axes.titlesize": 11, "axes.titlepad": 24, "text.parse_math": False,
}  # fmt: skip
_ALT = {
    "commit": "Timeline of a commit on the leader and a follower",
    "load": "Commit latency by number of writers and by rate",
    "variation": "Median and p99 of the commit latency for each value of the setting",
    "faults": "Longest write outage for each type of failure",
    "prediction": "Measured and predicted commit latency",
}
_PAGE = (
    "<!doctype html>\n"
    '<meta charset="utf-8"><meta name="viewport" content="width=device-width"><title>Commit latency</title>\n'
    "<style>:root{color-scheme:light dark}body{font:16px/1.5 sans-serif;max-width:50rem;margin:2rem "
    "auto;padding:0 1rem}\n"
    "img{width:100%;margin:1rem 0}</style>\n"
)


def draw(directory: Path, findings: Findings, text: Sequence[str]) -> Path:
    """Write the charts to a directory, along with an HTML page that shows them and ``text``. Returns the page's
    path.
    """
    commit = typical_commit(findings.loads[0].commits)
    with _figure(directory / "commit.svg", 2.6) as axes:
        _draw_timeline(axes, commit, findings.ping)
    with _figure(directory / "load.svg", 1.3 + 0.5 * len(findings.all_loads)) as axes:
        _draw_loads(axes, findings)
    names = ["commit", "load", "prediction"]
    if len(findings.waits) > 1:
        names.insert(2, "faults")
        with _figure(directory / "faults.svg", 1.2 + 0.4 * len(findings.waits)) as axes:
            _draw_faults(axes, findings)
    with _figure(directory / "prediction.svg", 3.2) as axes:
        _draw_prediction(axes, findings.forecasts[-1])
    return _write_page(directory, text, names)


def draw_running(directory: Path, commits: Sequence[Commit], text: Sequence[str]) -> Path:
    """Write the chart and the page for the latest commits of a running server. Returns the page's path."""
    with _figure(directory / "commit.svg", 2.6) as axes:
        _draw_timeline(axes, typical_commit(commits), None)
    return _write_page(directory, text, ["commit"])


def draw_variation(directory: Path, setting: str, rows: Sequence[Row], fixed_settings: Sequence[str]) -> Path:
    """Write the chart and the page for the results of ``-vary``. Returns the page's path."""
    count = rows[0]["runs"]
    runs = f"Bars show the median of {count} runs, and lines their range." if count > 1 else "Each bar is a single run."
    caption = [*textwrap.wrap("; ".join(fixed_settings), _CAPTION_CHARACTERS), runs]
    if any(WITHIN_NOISE in row["change"].values() for row in rows):
        caption.append(f"* The difference from the bar above is {WITHIN_NOISE}.")
    with _canvas(directory / "variation.svg", 1.5 + 0.6 * len(rows) + 0.17 * len(caption)) as figure:
        medians, tails = figure.subplots(1, 2, sharey=True, width_ratios=(3, 2))
        _draw_stacks(medians, [(f"{row['value']}\n{row['rate']:,.0f} commits/s", _median_parts(row)) for row in rows])
        medians.set_title(f"Median latency by {setting}")
        tails.barh(range(len(rows)), [(row["p99"] or 0) * 1000 for row in rows], height=0.6, color=_TAIL_COLOUR)
        tails.set_title("p99")
        for axes, name in ((medians, "median"), (tails, "p99")):
            _draw_ranges(axes, rows, name)
        figure.supxlabel("\n".join(caption), x=0.01, ha="left", fontsize=9)
    return _write_page(directory, [], ["variation"])


def _median_parts(row: Row) -> dict[str, float]:
    """Scale the parts to the median. They are a mean of the commits near it, so their sum can differ from it."""
    scale = (row["median"] or 0.0) / sum(row["parts"].values())
    return {name: seconds * scale for name, seconds in row["parts"].items()}


def _draw_ranges(axes: Axes, rows: Sequence[Row], name: str) -> None:
    """Label each bar with the latency ``name``, and draw its range over the runs."""
    for y, row in enumerate(rows):
        lowest, highest = row["range"][name]
        label, end = format_latency(row[name]), (highest or row[name] or 0) * 1000
        if row["runs"] > 1 and highest is not None:
            axes.plot([lowest * 1000, end], [y, y], color=_INK, linewidth=1, marker="|")
        elif highest is None and row[name] is not None:
            label += ", up to never"
        if row["change"].get(name) == WITHIN_NOISE:
            label += " *"
        axes.annotate(label, (end, y), xytext=(5, 0), textcoords="offset points", va="center")
    axes.set_xlim(0, axes.get_xlim()[1] * 1.25)
    axes.set_xlabel("milliseconds")


def _write_page(directory: Path, text: Sequence[str], names: Sequence[str]) -> Path:
    """Write ``index.html`` with the paragraphs in ``text`` and the SVG charts in ``names``, and return its path."""
    page = directory / "index.html"
    paragraphs = "".join(f"<p>{html.escape(paragraph)}</p>\n" for paragraph in text)
    page.write_text(_PAGE + paragraphs + "".join(f'<img src="{name}.svg" alt="{_ALT[name]}">\n' for name in names))
    return page


@contextmanager
def _figure(path: Path, height: float) -> Iterator[Axes]:
    with _canvas(path, height) as figure:
        yield figure.subplots()


@contextmanager
def _canvas(path: Path, height: float) -> Iterator[Figure]:
    """Yield a new figure, and save it as a theme-aware SVG file afterwards."""
    with mpl.rc_context(_STYLE):
        figure = Figure(figsize=(8, height), layout="constrained")
        yield figure
        drawn = StringIO()
        figure.savefig(drawn, format="svg", transparent=True, metadata={"Date": None})
    head, svg, rest = drawn.getvalue().partition("<svg ")
    tag, end, content = rest.partition(">")
    path.write_text(head + svg + tag + end + _THEME + content.replace(_INK, "var(--ink)"))


def _legend(axes: Axes, names: Sequence[str]) -> None:
    """Add a one-row legend above the chart, with the colour of each series in ``names``."""
    marks = [axes.barh(0, 0, color=_COLOURS[name]) for name in names]
    legend = axes.legend(
        marks, names, loc="lower left", bbox_to_anchor=(0, 1), ncols=len(names), frameon=False, handlelength=1,
        borderaxespad=0, borderpad=0, columnspacing=1, handletextpad=0.4,
    )  # fmt: skip
    legend.set_in_layout(False)  # the title leaves room for it, and it may extend over a neighbouring chart


def _draw_timeline(axes: Axes, commit: Commit, ping: float | None) -> None:
    """Draw what the leader and the decisive follower do during a commit."""
    parts = latency_breakdown(commit, ping)
    leader_disk = commit.write + commit.fsync
    sent = commit.latency - leader_disk - commit.quorum - commit.apply
    committed = commit.latency - commit.apply
    noticed = sent + max(leader_disk, commit.round_trip)
    idle = "waiting" if parts.waiting > parts.program else "program"
    rows = {"leader": [(idle, 0.0, sent), ("disk", sent, leader_disk), (idle, noticed, commit.latency - noticed)]}
    if commit.round_trip:
        transit = commit.round_trip - commit.follower_fsync - commit.follower_waiting
        one_way = (parts.network or transit) / 2  # It is not among the parts if the leader's disk finished last.
        rows["follower"], begins = [], sent
        for name, length in (
            ("network", one_way), ("waiting", commit.follower_waiting), ("program", transit - 2 * one_way),
            ("disk", commit.follower_fsync), ("network", one_way),
        ):  # fmt: skip
            rows["follower"].append((name, begins, length))
            begins += length
    for y, pieces in enumerate(rows.values()):
        for name, begins, length in pieces:
            axes.barh(y, length * 1000, left=begins * 1000, height=0.5, color=_COLOURS[name])
    axes.axvline(committed * 1000, color=_INK, linewidth=1, linestyle=":")
    majority = "persisted on a quorum" if commit.round_trip else "persisted to disk"
    axes.annotate(
        majority, (committed * 1000, -0.5), xytext=(-4, 0), textcoords="offset points", ha="right", va="center"
    )
    axes.set_yticks(range(len(rows)), list(rows))
    axes.set_ylim(len(rows) - 0.6, -0.7)
    axes.set_xlabel("milliseconds")
    axes.set_title(f"A commit takes {format_breakdown(commit.latency, parts)}")
    _legend(axes, list(dict.fromkeys(name for pieces in rows.values() for name, _, length in pieces if length > 0)))


def _draw_loads(axes: Axes, findings: Findings) -> None:
    """Draw the latency breakdown for each number of writers and each rate of random arrivals."""
    bars = []
    for load in findings.all_loads:
        writers = "random arrivals" if load.fixed_rate else f"{load.writers} writer{'s' * (load.writers > 1)}"
        parts = latency_breakdown(typical_commit(load.commits), findings.ping)
        bars.append((f"{writers}\n{load.fixed_rate or load.rate:,.0f} commits/s", asdict(parts)))
    _draw_stacks(axes, bars)
    for y, (_, seconds) in enumerate(bars):
        total = sum(seconds.values())
        axes.annotate(duration(total), (total * 1000, y), xytext=(5, 0), textcoords="offset points", va="center")
    axes.margins(x=0.1)
    axes.set_xlabel("milliseconds")
    axes.set_title("Commit latency under load")


def _draw_stacks(axes: Axes, bars: Sequence[tuple[str, Mapping[str, float]]]) -> None:
    """Draw a stacked bar for each pair of a label and a ``LatencyBreakdown`` in map form."""
    for y, (_, parts) in enumerate(bars):
        left = 0.0
        for name, colour in _COLOURS.items():
            axes.barh(y, parts[name] * 1000, left=left * 1000, height=0.6, color=colour)
            left += parts[name]
    axes.set_yticks(range(len(bars)), [label for label, _ in bars])
    axes.invert_yaxis()
    _legend(axes, list(_COLOURS))


def _draw_faults(axes: Axes, findings: Findings) -> None:
    """Draw the longest write outage for each fault."""
    for y, wait in enumerate(findings.waits.values()):
        axes.barh(y, wait * 1000, height=0.6, color=_COLOURS["waiting"])
        axes.annotate(duration(wait), (wait * 1000, y), xytext=(5, 0), textcoords="offset points", va="center")
    axes.set_yticks(range(len(findings.waits)), list(findings.waits))
    axes.invert_yaxis()
    axes.margins(x=0.1)
    axes.set_xlabel("milliseconds")
    axes.set_title("Longest write outage", pad=8)


def _draw_prediction(axes: Axes, forecast: Forecast) -> None:
    """Draw the measured and the predicted latency distribution."""
    percent = range(101)
    for name, values, colour in (
        ("measured", forecast.measured, _COLOURS["network"]),
        ("predicted from network and disk latency", forecast.predicted, _COLOURS["disk"]),
    ):
        axes.plot(percent, [quantile(values, q / 100) * 1000 for q in percent], color=colour, linewidth=2, label=name)
    axes.set_ylim(bottom=0)
    axes.set_xlim(0, 100)
    axes.set_xlabel("percentile of commits")
    axes.set_ylabel("milliseconds")
    lost = f", with {forecast.loss * 100:g} % packet loss" if forecast.loss else ""
    axes.set_title(f"Measured and predicted commit latency{lost}", pad=8)
    axes.legend(frameon=False, loc="upper left")
