"""Names in a request path that have several spellings, and how patterns such as policy rules apply to them."""

from collections.abc import Callable, Sequence
from typing import NamedTuple


class PathName(NamedTuple):
    """The position of a name in a canonical path, and the function that gives the canonical form of any spelling.

    The position counts from the end, because a path is used with and without its namespace and mount.
    """

    segments: int  # how many path segments the name has
    following: int  # how many segments come after it, not counting the trailing slash of a directory
    normalize: Callable[[str], str]
    case_sensitive: bool = False
    """Whether the mount is configured to distinguish letter case, although ``normalize`` does not."""

    def start(self, path: str) -> int:
        """Return the index of the name's first segment in ``path``."""
        return path.removesuffix("/").count("/") + 1 - self.following - self.segments


def respell(pattern: str, path: str, names: Sequence[PathName], *, is_prefix: bool) -> str:
    """Return ``pattern`` with canonical names at the positions where ``path`` has ``names``.

    Operators write rules and quotas for ``users/Ann``, while requests arrive as ``users/ann``. Only the names change:
    mounts and namespaces that differ in letter case are different.
    """
    for name in reversed(names):
        segments = pattern.split("/")
        start = name.start(path)
        stop = start + name.segments if name.following else len(segments)
        if start >= len(segments):
            continue
        text = "/".join(segments[start:stop])
        # If the name continues after the prefix, the end of the prefix must not be trimmed: "team/" is not "team".
        continues = is_prefix and stop >= len(segments)
        text = name.normalize(text + "x")[:-1] if continues else name.normalize(text)
        pattern = "/".join((*segments[:start], text, *segments[stop:]))
    return pattern
