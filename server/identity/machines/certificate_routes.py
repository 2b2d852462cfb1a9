"""``identity/machine-certificate``: ``caveau sync`` learns whether its certificate is due, and obtains a new one."""

from collections.abc import Awaitable, Callable
from typing import Annotated, Any, Final, NamedTuple

from ....common.clock import rfc3339
from ....common.errors import InvalidRequest, PermissionDenied, existing
from ....framework import Field, Params, update
from ...access.requests.privileged import root_view
from ...access.requests.request import CoreRequest
from ...mounts.mounts import Mount, Router
from ...mounts.route_groups import RouteGroup
from ..credentials.machine_certificates import CertificateHolder, MachineCertificates, holder_key
from ..store.store import IdentityStore
from .certificate_names import ServerNames, forbid_server_names, parse_names
from .lookup import machine_login

_MAX_CLOCK_DIFFERENCE_SECONDS: Final = 300  # less than the time by which a certificate is backdated


class IssueParams(Params):
    names: Annotated[tuple[str, ...], Field("DNS names of the certificate. The first is its common name.")] = ()
    time: Annotated[int, Field("The host's time, in seconds since the epoch. It must be that of the server.")] = 0


class CheckParams(IssueParams):
    id: Annotated[int, Field("ID of the certificate that the host has, or 0 if it has none.")] = 0


class _Applicant(NamedTuple):
    key: str
    holder: CertificateHolder
    names: tuple[str, ...]


class MachineCertificateRoutes(RouteGroup):
    router: Router
    identity: IdentityStore
    machine_certificates: MachineCertificates
    server_names: Callable[[], Awaitable[ServerNames]]

    @update("machine-certificate/check", any_token=True, own_account=True, not_in_vault=True)
    async def check_machine_certificate(self, req: CoreRequest, p: CheckParams) -> dict[str, Any]:
        """Show whether a host's certificate is due, with the token of the machine's own AppRole login.

        It is due after two thirds of its lifetime, if it is revoked, unknown or not valid yet, and if its issuer is
        revoked or gone. The request then fails if a new one could not be issued.
        """
        applicant = await self._applicant(req, p)
        renewal = await self.machine_certificates.renewal(root_view(req), applicant.holder, applicant.names, p.id)
        if is_due := existing(renewal).due_time <= self.clock.time():
            await self._signing_mount(req, p, applicant)
        return {"due": is_due}

    @update("machine-certificate/issue", any_token=True, own_account=True, not_in_vault=True)
    async def issue_machine_certificate(self, req: CoreRequest, p: IssueParams) -> dict[str, Any]:
        """Generate a key and a TLS server certificate, with the token of the machine's own AppRole login.

        The machine must have each name, see identity/certificate-name. The certificate includes its chain, and lasts
        30 days, or less if the mount or the issuer requires that. A machine gets at most 100 in 24 hours.
        """
        key, holder, names = applicant = await self._applicant(req, p)
        mount = await self._signing_mount(req, p, applicant)
        return await self.machine_certificates.issue(root_view(req), key, holder, mount, names)

    async def _applicant(self, req: CoreRequest, p: IssueParams) -> _Applicant:
        key = holder_key(*await machine_login(req, self.router, self.identity))
        if not (names := parse_names(p.names)):
            raise InvalidRequest("names is required")
        holder = await self.machine_certificates.stored.get(root_view(req), key)
        # Another role that has been given the machine's former role ID logs in with the same alias.
        if holder is None or holder.machine != req.caller.meta["role_name"] or not holder.names.keys() >= set(names):
            raise PermissionDenied(hint="This machine has not been given all of these names.")
        return _Applicant(key, holder, names)

    async def _signing_mount(self, req: CoreRequest, p: IssueParams, applicant: _Applicant) -> Mount:
        if abs(p.time - (now := int(self.clock.time()))) > _MAX_CLOCK_DIFFERENCE_SECONDS:
            raise InvalidRequest(
                "the clocks of this host and the server differ by more than 5 minutes, so a new certificate might "
                f"not be valid. Correct the wrong one. The server's time is {rfc3339(now)}"
            )
        forbid_server_names(applicant.names, await self.server_names())  # which may have changed
        return await self.machine_certificates.signing_mount(root_view(req), applicant.holder, applicant.names)
