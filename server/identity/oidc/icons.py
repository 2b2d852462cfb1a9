"""The icons of OIDC clients. They are stored apart from the clients, so that logins do not load them."""

import base64
import re
import struct
from typing import Final

from ....common.errors import InvalidRequest
from ....framework import View
from ....framework.storage import ReadView
from .records import Client

_PREFIX: Final = "oidc/icon/"
_MAX_BASE64_BYTES: Final = 64 << 10
_MAX_SIDE_PIXELS: Final = 512  # a small file can declare an image that fills a phone's memory
# The signature, the header chunk with the width and height, and the end chunk (ISO/IEC 15948).
_PNG: Final = re.compile(rb"\x89PNG\r\n\x1a\n\0\0\0\rIHDR(.{8}).*IEND\xaeB`\x82", re.DOTALL)


async def icon_field(view: ReadView, client_name: str, client: Client) -> dict[str, str]:
    """Return a client's icon as response data, which is empty if there is none."""
    stored = await view.get(_PREFIX + client_name)
    if stored is None:
        return {}
    client_id, instance, icon = stored.decode().rsplit(" ", 2)
    # An icon that has outlived its client must not pass to a new client of the same name.
    return {"icon": icon} if client.is_same(client_id, instance) else {}


def set_icon(view: View, client_name: str, client: Client, icon: str) -> None:
    """Store a base64-encoded PNG image, or remove the icon if ``icon`` is empty. Raises InvalidRequest."""
    if not icon:
        view.delete(_PREFIX + client_name)
        return
    if len(icon) > _MAX_BASE64_BYTES:
        raise InvalidRequest(f"icon must not be larger than {_MAX_BASE64_BYTES >> 10} KiB in base64")
    try:
        png = _PNG.fullmatch(base64.b64decode(re.sub("[\r\n]", "", icon), validate=True))
    except ValueError:
        png = None
    if png is None:
        raise InvalidRequest("icon must be a PNG image in base64")
    if not all(0 < side <= _MAX_SIDE_PIXELS for side in struct.unpack(">II", png[1])):
        raise InvalidRequest(f"icon must have a width and height of 1 to {_MAX_SIDE_PIXELS} pixels")
    # The icon keeps its line breaks, so that declarative configuration sees no difference.
    view.put(_PREFIX + client_name, f"{client.client_id} {client.instance} {icon}".encode())
