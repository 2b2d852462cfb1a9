"""The stored response headers for paths under ``/ui/``."""

from collections.abc import Mapping
from typing import Final

import orjson

from ....framework.storage import ReadView

UI_HEADERS_KEY: Final = "core/ui-headers"


async def load_ui_headers(view: ReadView) -> dict[str, list[str]]:
    """Load the custom UI headers from storage, as lists of values by name."""
    headers: dict[str, list[str]] = orjson.loads(await view.get(UI_HEADERS_KEY) or b"{}")
    return headers


async def load_sent_headers(view: ReadView, before: Mapping[str, str]) -> Mapping[str, str]:
    """Load the custom UI headers from storage in the form in which they are sent. ``before``, the previous value, is
    unused.
    """
    return join_values(await load_ui_headers(view))


def join_values(headers: Mapping[str, list[str]]) -> dict[str, str]:
    """Join the values of each header into one line, as they are sent in responses (RFC 9110, section 5.3)."""
    return {name: ", ".join(values) for name, values in headers.items()}
