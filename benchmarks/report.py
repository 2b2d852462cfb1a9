"""Prints the progress of a benchmark, and its results next to their targets."""

import sys
from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Row:
    """One metric of both servers. `target` is the limit for `ratio` (Caveau to OpenBao), or for Caveau's value if
    `absolute`.
    """

    name: str
    unit: str
    caveau: float
    openbao: float
    target: float | None = None
    at_least: bool = False
    absolute: bool = False

    @property
    def ratio(self) -> float:
        return self.caveau / self.openbao

    @property
    def passed(self) -> bool | None:
        if self.target is None:
            return None
        value = self.caveau if self.absolute else self.ratio
        return value >= self.target if self.at_least else value <= self.target


def format_table(rows: list[Row]) -> str:
    lines = [f"{'':44}{'Caveau':>12}{'OpenBao':>12} {'':6}{'ratio':>8}  target"]
    for row in rows:
        verdict = ""
        if row.target is not None:
            sign = ">=" if row.at_least else "<="
            limit = f"{row.target:g} {row.unit}" if row.absolute else f"{row.target:g}x"
            verdict = f"{sign} {limit:8} {'pass' if row.passed else 'FAIL'}"
        values = f"{row.caveau:12,.2f}{row.openbao:12,.2f} {row.unit:6}{row.ratio:7.2f}x"
        lines.append(f"{row.name:44}{values}  {verdict}".rstrip())
    return "\n".join(lines)


def print_progress(done: int, total: int) -> None:
    """Print a progress indicator if stderr is a terminal."""
    if sys.stderr.isatty():
        print(f"\rmeasurement {done + 1} of {total} ", end="", file=sys.stderr, flush=True)
