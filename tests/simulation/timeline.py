"""Shows a simulated test on the lab's timeline."""

import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from unittest.mock import patch

from caveau.lab.experiments.collecting import collect
from caveau.lab.experiments.experiment import Experiment
from caveau.lab.experiments.message_summary import summarize_message
from caveau.lab.experiments.run import Run
from caveau.lab.timeline import page
from caveau.lab.trace import TracingTransport
from caveau.lab.traced_raft import TracedRaft
from caveau.storage.raft import driver
from caveau.storage.raft.node_loop import NodeLoop


def write_timeline(path: Path, title: str, rows: Sequence[Sequence], began: float, ended: float) -> None:
    """Write the page for the lab's trace ``rows``."""
    nodes = tuple(sorted({row[2] for row in rows if row[0] == "state"}))
    run = Run(Experiment(nodes, (), (), ended - began, title=title))
    collect(run, rows, began, values=())
    page.write(path, run, {})


@contextmanager
def recording(path: Path, title: str) -> Iterator[None]:
    """Record all Raft nodes that start in this block, without changing what they do, and then write their timeline."""
    rows, began = [], time.monotonic()

    class TracedNodeLoop(NodeLoop):
        def __init__(self, node_id, log, storage, transport, *arguments, **options):
            tracing = TracingTransport(node_id, transport, rows.append, options["clock"])
            options["create_raft"] = partial(TracedRaft, record=rows.append)
            super().__init__(node_id, log, storage, tracing, *arguments, **options)

        async def run(self, closing):
            try:
                await super().run(closing)
            finally:
                rows.append(("killed", self._clock(), self.raft.node_id, False))

        def on_message(self, sender, message):
            if row := summarize_message(message, sender, self.raft.node_id, 0.0, self._clock()):
                rows.append(("received", *row))
            super().on_message(sender, message)

        def on_connection_change(self, peer, connected):
            if connected:
                rows.append(("opened", self._clock(), self.raft.node_id, peer))
            super().on_connection_change(peer, connected)

    try:
        with patch.object(driver, "NodeLoop", TracedNodeLoop):
            yield
    finally:
        write_timeline(path, title, rows, began, time.monotonic())
