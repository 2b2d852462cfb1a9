"""Decides whether a visitor's URI is one of an application's public paths.

The application gets the path as it was sent, and may read it differently: some serve ``/admin`` for ``/api/..;/admin``.
So a path is public only if it has a plain spelling, which leaves nothing to resolve.
"""

import re
import unicodedata
from collections.abc import Sequence
from typing import Final
from urllib.parse import unquote

_PLAIN_SPELLING: Final = re.compile(r"(?:[/\w.~:@,=+-]|%20|%[89a-f][0-9a-f])+", re.ASCII | re.IGNORECASE)
# Invalid UTF-8, such as an overlong slash, is decoded as the replacement character.
_AMBIGUOUS: Final = re.compile(r"//|/\s*\.(?:\.|\s*/|\s*\Z)|[\\;%\N{REPLACEMENT CHARACTER}]")


def is_public(uri: str, public_paths: Sequence[str]) -> bool:
    """Each of ``public_paths`` is exact, or a prefix that ends in ``/*``."""
    path = uri.partition("?")[0]
    if not any(path.startswith(each[:-1]) if each.endswith("*") else path == each for each in public_paths):
        return False
    # Some applications normalize a path, which turns full-width dots and slashes into ordinary ones.
    return bool(_PLAIN_SPELLING.fullmatch(path)) and not _AMBIGUOUS.search(unicodedata.normalize("NFKC", unquote(path)))
