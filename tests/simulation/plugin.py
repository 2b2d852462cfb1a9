"""Runs each test that is marked ``simulated`` in a ``Simulation``."""

import os
import shlex
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from .simulation import Simulation

_REAL = pytest.param("real", marks=pytest.mark.timing)

also_real = pytest.mark.parametrize("simulation", ["simulated", _REAL], indirect=True)
"""Runs a simulated test on real time, sockets and threads too, to show that the simulation hides nothing."""
only_real = pytest.mark.parametrize("simulation", [_REAL], indirect=True)
"""Exempts one test of a simulated module."""


@pytest.fixture(autouse=True)
def simulation(request: pytest.FixtureRequest) -> Iterator[Simulation | None]:
    """The fixtures of a plugin come first, so this is active before any other one creates the event loop."""
    test = request.node
    if test.get_closest_marker("simulated") is None or getattr(request, "param", "") == "real":
        yield None
        return
    seed = os.environ.get("CAVEAU_SEED", "0")
    command = f"CAVEAU_SEED={seed} CAVEAU_TIMELINE=timeline.html scripts/test {shlex.quote(test.nodeid)}"
    test.add_report_section("setup", "seed", f"To replay this run and write its timeline:\n    {command}")
    with ExitStack() as stack:
        running = stack.enter_context(Simulation(f"{seed} {test.name}").running())
        if path := os.environ.get("CAVEAU_TIMELINE"):
            from .timeline import recording

            stack.enter_context(recording(Path(path), f"{test.name}, seed {seed}"))
        yield running
    test.user_properties.append(("trace", running.trace.hexdigest()))
