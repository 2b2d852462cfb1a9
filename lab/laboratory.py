"""Context managers that run temporary clusters on this machine."""

from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import TYPE_CHECKING

from .cluster import Cluster
from .experiments.experiment import Experiment
from .hosts import create_hosts
from .links import Network, RelayNetwork
from .namespaces import Namespaces
from .shape import Link

if TYPE_CHECKING:
    from .programs.servers import Servers


@asynccontextmanager
async def raft_cluster(
    experiment: Experiment, directory: Path, *, netem: bool = False, plain: bool = False
) -> AsyncIterator[Cluster]:
    """Run a cluster of bare Raft nodes for an experiment. Raises RuntimeError or OSError.

    ``directory`` is on the disk that is measured. With ``netem``, the kernel shapes the links. With ``plain``, nothing
    does.
    """
    names = experiment.nodes
    async with _directory_and_network(len(names), directory, ("raft", "echo"), netem=netem, plain=plain) as (
        work_dir,
        network,
    ):
        node_hosts = create_hosts(names, work_dir, network, experiment.timeouts, batching=experiment.batching)
        system = Cluster(names, node_hosts, network, experiment.joining)
        try:
            await system.start()
            yield system
        finally:
            await system.stop()


@asynccontextmanager
async def server_cluster(
    program: str, experiment: Experiment, directory: Path, *, netem: bool = False
) -> AsyncIterator[Servers]:
    """Run a cluster of full servers of the product ``program`` for an experiment. Raises RuntimeError or OSError."""
    from aiohttp import ClientSession

    from .programs.program import SERVICES, Environment
    from .programs.registry import PROGRAMS
    from .programs.servers import Servers

    nodes = len(experiment.nodes)
    async with (
        _directory_and_network(nodes, directory, SERVICES, netem=netem) as (work_dir, network),
        ClientSession() as client,
    ):
        environment = Environment(experiment, work_dir, network, client)
        system = Servers(experiment, PROGRAMS[program](environment), network, work_dir)
        try:
            await system.start()
            yield system
        finally:
            await system.stop()


@asynccontextmanager
async def _directory_and_network(
    nodes: int, directory: Path, services: Sequence[str], *, netem: bool, plain: bool = False
) -> AsyncIterator[tuple[Path, Network]]:
    """Provide a temporary directory and a running network for a cluster."""
    with TemporaryDirectory(prefix="caveau-lab-", dir=directory) as work_dir:
        network = Namespaces(nodes, Link()) if netem else RelayNetwork(nodes, Link(), tuple(services), plain=plain)
        try:
            await network.start()
            yield Path(work_dir), network
        finally:
            await network.stop()
