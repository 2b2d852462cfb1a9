"""``identity/certificate-name``: gives a DNS name to a machine, whose hosts can then obtain certificates for it."""

from collections.abc import Awaitable, Callable
from dataclasses import replace
from typing import Annotated, Any, Final

from ....common.errors import InvalidRequest, existing
from ....framework import Field, NoParams, Params, Response, delete, list_, read, update
from ....framework.toolkit.kv_backend import noop_handler
from ....framework.wire import LOWER_NAME
from ....storage.transactions.prefix import PrefixView
from ...access.requests.privileged import root_view
from ...access.requests.request import CoreRequest
from ...access.requests.subrequests import Subrequests
from ...mounts.mounts import Mount
from ..credentials.machine_certificates import (
    TTL_SECONDS,
    CertificateHolder,
    MachineCertificates,
    holder_key,
    is_pki,
    issuance_of,
)
from .certificate_names import MAX_NAMES, ServerNames, forbid_server_names, parse_name
from .lookup import MachineGroup
from .reports import MachineReports

_SETUP_MOUNT: Final = "pki/"


class NameParams(Params):
    name: Annotated[str, Field("DNS name, such as nas.home.arpa.", LOWER_NAME)] = ""


class AssignmentParams(NameParams):
    machine: Annotated[str, Field("Name of the machine.", LOWER_NAME)] = ""
    mount: Annotated[str, Field("Path of the machine's AppRole auth method.")] = "approle"
    pki_mount: Annotated[str, Field(
        "PKI mount whose default issuer signs the certificates. The default is that of the machine's other names, or "
        "else the one that issues the server's own certificate, or else pki."
    )] = ""  # fmt: skip


class CertificateNameRoutes(MachineGroup):
    machine_certificates: MachineCertificates
    machine_reports: MachineReports
    server_names: Callable[[], Awaitable[ServerNames]]

    @list_("certificate-name", not_in_vault=True)
    async def list_certificate_names(self, req: CoreRequest, p: NoParams) -> dict[str, Any]:
        """List the DNS names that machines may have in their certificates."""
        holders = self.machine_certificates.holders(root_view(req))
        return {"keys": existing(sorted([name async for _, holder in holders for name in holder.names]))}

    @read("certificate-name/{name:segment}", not_in_vault=True)
    async def read_certificate_name(self, req: CoreRequest, p: NameParams) -> dict[str, Any]:
        """Show which machine has a name. pki_mount is empty if that mount is disabled."""
        _, holder = existing(await self._holder_of(req, p.name))
        paths = {mount.entry.accessor: mount.entry.path for mount in self._mounts()}
        return {
            "machine": holder.machine,
            "mount": paths.get(holder.mount_accessor, "").removesuffix("/"),
            "pki_mount": self.machine_certificates.point(holder.names[p.name]).removesuffix("/"),
        }

    @update("certificate-name/{name:segment}", not_in_vault=True)
    async def write_certificate_name(self, req: CoreRequest, p: AssignmentParams) -> Response | None:
        """Let a machine obtain certificates for a DNS name, with caveau sync.

        The caller must also be allowed to read and update the machine's AppRole, and to use sign-verbatim of the PKI
        mount. The name cannot be a wildcard, an IP address, or a name of the server or of another machine.
        """
        _require_only_spelling(p.name)
        if not p.machine:
            raise InvalidRequest("machine is required")
        view, subrequests, certificates = root_view(req), Subrequests(req), self.machine_certificates
        machine = await self._find(req, self._mount(p.mount, "approle"), p.machine)
        await subrequests.send("update", machine.role_path, handler=noop_handler)
        if machine.entity is None:
            raise InvalidRequest(f"{machine.role_path} has no entity yet; log in with it once, and repeat this")
        key = holder_key(machine.entity.id, machine.alias_id)
        holder, warnings = await certificates.stored.get(view, key), list[str]()
        if holder is None or holder.machine != machine.name:  # A role inherits no names with another's role ID.
            warnings += await certificates.revoke_certificates(view, machine.entity.id, {machine.mount.entry.accessor})
            holder = CertificateHolder(machine.name, machine.mount.entry.accessor)
        pki = await self._pki_mount(req, p, holder)
        await subrequests.send("update", f"{pki.point}sign-verbatim", {"csr": "", "ttl": TTL_SECONDS}, noop_handler)

        forbid_server_names([p.name], await self.server_names())
        names = {**holder.names, p.name: pki.entry.uuid}
        if len(names) > MAX_NAMES:
            raise InvalidRequest(f"a machine can have at most {MAX_NAMES} names")
        warnings += await self._require_available(req, p.name, key)
        if await _has_issuer(req, pki):
            await issuance_of(pki).check_host_names(PrefixView(view, pki.prefix), [p.name])
        else:  # "caveau apply" cannot create every kind of CA, and must still be able to write the name.
            warnings.append(f"{pki.point} has no default issuer yet, so the machine cannot get a certificate.")
        certificates.stored.put(view, key, replace(holder, names=names))
        return Response(warnings=warnings) if warnings else None

    @delete("certificate-name/{name:segment}", loses="details", revokes=True, not_in_vault=True)
    async def delete_certificate_name(self, req: CoreRequest, p: NameParams) -> Response | None:
        """Take a name away from its machine, and revoke the machine's certificates that have it."""
        _require_only_spelling(p.name)
        if (assignment := await self._holder_of(req, p.name)) is None:
            return None
        warnings = await self.machine_certificates.remove_name(root_view(req), *assignment, p.name)
        return Response(warnings=warnings) if warnings else None

    async def _holder_of(self, req: CoreRequest, name: str) -> tuple[str, CertificateHolder] | None:
        async for key, holder in self.machine_certificates.holders(root_view(req)):
            if name in holder.names:
                return key, holder
        return None

    async def _require_available(self, req: CoreRequest, name: str, key: str) -> list[str]:
        """Raise InvalidRequest if another machine has the name. Return warnings."""
        assignment = await self._holder_of(req, name)
        if assignment is None or assignment[0] == key:
            return []
        other_key, other = assignment
        if await self.machine_reports.role_path(root_view(req), other_key.partition("/")[2], other.machine):
            raise InvalidRequest(
                f"another machine has the name {name}. To see which, run: caveau read identity/certificate-name/{name}"
            )
        # No event has reported that the role has got another role ID, or that an earlier release has deleted it.
        return await self.machine_certificates.remove_name(root_view(req), other_key, other, name)

    async def _pki_mount(self, req: CoreRequest, p: AssignmentParams, holder: CertificateHolder) -> Mount:
        if p.pki_mount:
            if not is_pki(mount := self.router.get(f"{p.pki_mount.strip('/')}/")):
                raise InvalidRequest(f"no PKI engine is enabled at {p.pki_mount[:128]}")
            return existing(mount)
        for uuid in (holder.names.get(p.name, ""), *holder.names.values()):
            if mount := self.machine_certificates.mount(uuid):
                return mount
        listener_mount = "" if req.namespace.path else (await self.server_ca()).mount
        mount = self.router.get(listener_mount or _SETUP_MOUNT)
        if not (is_pki(mount) and await _has_issuer(req, existing(mount))):
            raise InvalidRequest(
                f"there is no CA at {_SETUP_MOUNT} to issue the certificates. Create one there, or name another PKI "
                "mount with pki_mount, which is -pki-mount in the CLI"
            )
        return existing(mount)


def _require_only_spelling(name: str) -> None:
    """A policy must see the name as it is stored, and a deletion must not miss it."""
    if parse_name(name) != name:
        raise InvalidRequest("write the name without spaces and without a final dot")


async def _has_issuer(req: CoreRequest, mount: Mount) -> bool:
    return bool((await mount.call_engine(root_view(req), "read", "ca/pem")).body)
