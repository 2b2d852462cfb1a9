"""The parameters of a lab cluster and of its links and disks."""

from dataclasses import dataclass, field

Pair = tuple[int, int]
"""The numbers of a link's source and target nodes."""


@dataclass(frozen=True, slots=True)
class Link:
    """A link between two nodes.

    ``delay`` is the one-way delay in seconds, and ``jitter`` the maximum uniform deviation from it in either direction.
    ``loss`` is the fraction of packets lost, from 0 to 1. If ``cut`` is set, nothing arrives. ``bandwidth`` is in
    bytes per second, or 0 if it is unlimited.
    """

    delay: float = 0.0
    jitter: float = 0.0
    loss: float = 0.0
    cut: bool = False
    bandwidth: float = 0.0

    def __post_init__(self) -> None:
        if not (0 <= self.jitter <= self.delay and 0 <= self.loss < 1):
            raise ValueError(f"invalid link parameters: {self}")

    @property
    def shaped(self) -> bool:
        """Whether the link has any delay, loss, cut or bandwidth limit."""
        return self != Link()


@dataclass(frozen=True, slots=True)
class Site:
    """The parameters of a cluster. ``disk_delay`` is the extra seconds per sync, and ``size`` the bytes per commit."""

    nodes: int = 3
    link: Link = field(default_factory=Link)
    disk_delay: float = 0.0
    size: int = 256
