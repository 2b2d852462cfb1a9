"""``directory`` and ``new-nonce``: the entry points for ACME clients (RFC 8555 sections 7.1.1 and 7.2)."""

from typing import Annotated

from ....framework.formats.jsontext import dumps
from ....framework.messages import Request, Response
from ....framework.params import Field
from ....framework.routes import update
from .config import NOT_REQUIRED
from .exchange import DIRECTORY_PATHS, AcmeBase, Directory, DirectoryParams, not_found_problem, public_route
from .problems import MethodNotAllowed


class AnyResource(DirectoryParams):
    resource: Annotated[str, Field("Path of the resource below the directory.", path=True)]


class DirectoryRoutes(AcmeBase):
    @public_route("directory")
    async def read_directory(self, directory: Directory, req: Request, p: DirectoryParams) -> Response:
        """Show the URLs that an ACME client needs."""
        urls = {
            "newNonce": "new-nonce", "newAccount": "new-account", "newOrder": "new-order", "revokeCert": "revoke-cert",
            "keyChange": "key-change", "renewalInfo": "renewal-info",
        }  # fmt: skip
        meta = {"externalAccountRequired": directory.settings.eab_policy != NOT_REQUIRED}
        return Response(body=dumps({name: directory.url(path) for name, path in urls.items()} | {"meta": meta}))

    @public_route("new-nonce", also_head=True)
    async def new_nonce(self, directory: Directory, req: Request, p: DirectoryParams) -> Response:
        """Get a nonce for the first request; it is in the header Replay-Nonce."""
        return Response(status=200 if req.op == "header" else 204, body=b"")

    @public_route("{resource:path}", also_head=True, hidden=True)
    async def read_other(self, directory: Directory, req: Request, p: AnyResource) -> Response:
        """Reject GET on all other resources, which must be read with signed POST requests (section 6.3)."""
        raise MethodNotAllowed(
            f"this resource requires a signed POST request; the ACME directory is at {directory.url('directory')}"
        )

    async def write_other(self, req: Request, p: AnyResource) -> Response:
        """Return 404 for ACME resources that do not exist."""

        async def refuse(directory: Directory) -> Response:
            raise not_found_problem("resource")

        return await self.handle_acme_request(req, p, refuse)

    for _place in DIRECTORY_PATHS:
        write_other = update(f"{_place}{{resource:path}}", auth=False, hidden=True)(write_other)
