"""``operator diagnose``: checks whether a server would start with a configuration, and finds other problems.

``run`` returns a tree of checks, which have no lasting effects. To measure storage latency, a key is written and then
deleted.
"""

from .checks import run
from .report import Check

__all__ = ["Check", "run"]
