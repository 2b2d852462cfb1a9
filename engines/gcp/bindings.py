"""``bindings``: which roles a service account gets on which resources.

resource "//cloudresourcemanager.googleapis.com/projects/shop" {
  roles = ["roles/viewer"]
}
"""

import hashlib
import re
from base64 import b64encode
from typing import Any

import orjson

from ...common.errors import InvalidRequest
from ...common.formats.hcl import Block, HclError
from ...common.formats.hcl import parse as parse_hcl
from ...framework.formats.base64text import decode_text
from ...framework.wire import STRING, Wire
from . import resources

_ROLE = re.compile(r"roles/[\w.]+|(projects|organizations)/[\w.:-]+/roles/[\w.]+", re.ASCII)


def _to_text(raw: Any) -> str:
    """Convert the ``bindings`` parameter to text. It may also be a map from resources to roles, as a read returns
    it.
    """
    if not isinstance(raw, dict):
        text: str = STRING.parse(raw)
        return text
    document = (
        raw if raw.keys() == {"resource"} else {"resource": {name: {"roles": roles} for name, roles in raw.items()}}
    )
    return orjson.dumps(document).decode()


BINDINGS = Wire("string", STRING.schema, _to_text, str)


def parse_bindings(text: str) -> dict[str, list[str]]:
    """Parse HCL or JSON, optionally base64-encoded, into roles by resource name. Raises InvalidRequest if it is
    invalid.
    """
    bindings: dict[str, list[str]] = {}
    try:
        document = parse_hcl(decode_text(text))
        for item in document.items:
            if item.key != "resource":
                raise HclError(f"expected a resource block, not {item.key[:64]!r}", item.line)
        for (name,), block, line in document.blocks("resource", 1):
            resources.parse(name)
            bindings[name] = [*dict.fromkeys([*bindings.get(name, ()), *_parse_roles(block, line)])]
    except (HclError, InvalidRequest) as error:
        raise InvalidRequest(f"unable to parse bindings: {error}") from None
    return bindings


def _parse_roles(block: Block, line: int) -> list[str]:
    """Return the roles of a ``resource`` block. Raises HclError if the block is invalid."""
    if not block.items:
        raise HclError("roles are missing", line)
    roles = []
    for item in block.items:
        if item.key != "roles" or not isinstance(item.value, list):
            raise HclError("a resource block may contain only a list of roles", item.line)
        for role in item.value:
            if not isinstance(role, str) or not _ROLE.fullmatch(role):
                raise HclError(
                    f"{str(role)[:128]!r} is not a role: use roles/R, projects/P/roles/R or organizations/O/roles/R",
                    item.line,
                )
            roles.append(role)
    return roles


def checksum(text: str) -> str:
    """Return a hash of the bindings text. Leases store it to detect that the bindings have changed."""
    return b64encode(hashlib.sha256(text.encode()).digest()).decode()
