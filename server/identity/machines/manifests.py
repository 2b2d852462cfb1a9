"""``identity/machine/NAME/manifests``: what a cluster needs to read the secrets of a service account."""

import asyncio
from typing import Annotated, Final

from ....common.errors import InvalidRequest
from ....framework import Field, Response, update
from ....framework.toolkit.kv_backend import KvBackend
from ...access.requests.request import CoreRequest
from ...access.requests.subrequests import Subrequests
from ...config.public_address import parse_url
from . import service_accounts
from .lookup import MachineGroup, MachineParams
from .overlaps import other_audience_warnings

_MAX_FOLDER_SECRETS: Final = 200


class ManifestParams(MachineParams):
    address: Annotated[str, Field("URL at which pods reach the server. Defaults to the public address.")] = ""
    ca_cert: Annotated[str, Field("CA of that URL, in PEM. Defaults to the server's own, unless it has a proxy.")] = ""
    unique_names: Annotated[bool, Field(
        "Name each object caveau.MACHINE.PATH, so that it replaces no other. This is the default, except for a machine "
        "that was added before 0.11.0."
    )] = False  # fmt: skip


class ManifestRoutes(MachineGroup):
    @update("machine/{name}/manifests", writes=False, not_in_vault=True)
    async def generate_manifests(self, req: CoreRequest, p: ManifestParams) -> Response:
        """Return manifests for the External Secrets Operator, with a Secret for each secret of a service account.

        A granted folder stands for the secrets that the caller can currently find in it. The caller must also be
        allowed to read the role and the grants.
        """
        machine, subrequests = await self._named(req, p), Subrequests(req)
        if not (machine.service_account and machine.entity):
            raise InvalidRequest("this machine was not added with a service account")
        paths, warnings = set[str](), list[str]()
        for path in (await subrequests.send("read", f"sys/grants/entity/id/{machine.entity.id}")).data["grants"]:
            if path.endswith("/"):
                found = await subrequests.send("read", "sys/search", {"folder": path, "limit": _MAX_FOLDER_SECRETS})
                paths.update(found.data["keys"])
                warnings += found.warnings if found.data["keys"] else [f"No secret was found in {path}."]
            else:
                paths.add(path)
        secrets = [
            service_accounts.KvSecret(mount.point, name, mount.engine.data_path(name))
            for mount, name in filter(None, map(self.router.match, sorted(paths)))
            if isinstance(mount.engine, KvBackend)
        ]
        address = parse_url(p.address or self.public_url() or self.api_addr())
        own_ca = (await self.server_ca()).for_code(address, "", req.logical_request.headers)
        ca_pem = p.ca_cert or (own_ca.chain.decode() if own_ca.own_ca else "")
        server = service_accounts.connection(address, ca_pem, req.namespace.path)
        auth_path = machine.mount.entry.path
        is_unique = p.unique_names if "unique_names" in p.given else machine.has_unique_names
        prefix = service_accounts.unique_prefix(machine.name, auth_path, req.namespace.path) if is_unique else ""
        data, omitted = await asyncio.to_thread(
            service_accounts.manifests, machine.name, auth_path, machine.service_account, server, secrets, prefix
        )
        return Response(data, warnings=warnings + omitted + await other_audience_warnings(req, machine))
