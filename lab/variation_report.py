"""Formats the results of ``-vary`` as text for a terminal."""

from collections.abc import Sequence

from .comparison import METHOD, MIN_RUNS
from .units import duration
from .variation import LATENCIES, Row

_PREDICTIONS = {"disk": "disks", "network": "network"}


def describe_variation(setting: str, rows: Sequence[Row]) -> list[str]:
    """Return the table of the results, how far they can be trusted, and the predictions."""
    return [_results(setting, rows), *_noise(setting, rows), *_predictions(setting, rows)]


def format_latency(seconds: float | None) -> str:
    """A latency is None if the writes that determine it never succeeded."""
    return "never" if seconds is None else duration(seconds)


def format_range(row: Row, name: str) -> str:
    return " to ".join(map(format_latency, row["range"][name]))


def _results(setting: str, rows: Sequence[Row]) -> str:
    lines = [[setting, "commits/s", "per sync", *LATENCIES, *rows[0]["parts"]]]
    for row in rows:
        times = *(row[name] for name in LATENCIES), *row["parts"].values()
        lines.append([row["value"], f"{row['rate']:,.0f}", f"{row['shared']:.1f}", *map(format_latency, times)])
    return _table(lines)


def _noise(setting: str, rows: Sequence[Row]) -> list[str]:
    count = rows[0]["runs"]
    if count == 1:
        return ["Each row is a single run, so a difference may be noise, especially in the p99. Add -runs=20."]
    lines = [[setting, "range of the median", "change", "range of the p99", "change"]]
    for row in rows:
        cells = (cell for name in LATENCIES for cell in (format_range(row, name), row["change"].get(name, "")))
        lines.append([row["value"], *cells])
    paragraphs = [f"Each row is the median of {count} runs. A change is relative to the row above:", _table(lines)]
    if count < MIN_RUNS:
        paragraphs.append(f"With only {count} runs, even a large difference can be within the noise. Add -runs=20.")
    return [*paragraphs, METHOD]


def _predictions(setting: str, rows: Sequence[Row]) -> list[str]:
    parts = [part for part in _PREDICTIONS if any(part in row["predicted"] for row in rows)]
    if not parts:
        return []
    columns = [(part, name) for part in parts for name in LATENCIES]
    lines = [[setting, *(f"{_PREDICTIONS[part]}: {name}" for part, name in columns)]]
    for row in rows:
        predicted = row["predicted"]
        cells = (duration(predicted[part][name]) if part in predicted else "-" for part, name in columns)
        lines.append([row["value"], *cells])
    return ["Predicted latency with disks or a network that are twice as fast:", _table(lines)]


def _table(lines: Sequence[Sequence[str]]) -> str:
    widths = [max(map(len, column)) + 2 for column in zip(*lines, strict=True)]
    return "\n".join(("  " + "".join(map(str.rjust, line, widths, strict=True))).rstrip() for line in lines)
