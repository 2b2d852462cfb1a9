"""Hierarchical names, such as ``team/web``, which are listed one folder at a time."""

from typing import Annotated, Any

from ...framework import Field, Request
from ...framework.listing import list_response
from ...framework.params import PageParams
from ...framework.wire import LOWER_NAME, name_wire
from ..stored_roles import RoleName

_FOLDER = name_wire(lambda path: path.strip("/").lower(), ignores_case=True)


class NestedName(RoleName):
    name: Annotated[str, Field("Name; can contain slashes, and is not case-sensitive.", LOWER_NAME)]


class FolderParams(PageParams):
    path: Annotated[str, Field("Folder, such as team. Defaults to the top level.", _FOLDER)] = ""


async def list_folder(req: Request, prefix: str, p: FolderParams) -> dict[str, Any]:
    """List the names in a folder. Raises NotFound if it is empty."""
    return await list_response(req, f"{prefix}{p.path}/" if p.path else prefix, p)
