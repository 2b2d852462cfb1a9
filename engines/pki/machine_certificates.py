"""Issues and revokes the TLS certificates of machines. The server decides which names a machine may have."""

from collections.abc import Sequence
from typing import Final

from ...common.errors import InvalidRequest
from ...framework.storage import ReadView, View
from ...framework.tls.certificates import key_pem, new_key
from .authorities import DEFAULT
from .constraints import violations_by_issuer
from .issuance import IssuanceBase, IssuedCertificate, RequestedValidity
from .names import Names
from .role_fields import RoleFields
from .store import CERTIFICATES, storage_name

# Without ClientAuth, the certificate cannot log in.
_ROLE: Final = RoleFields(
    allow_any_name=True, client_flag=False, key_type="ec", key_bits=256, key_usage=["DigitalSignature"],
    not_before_duration=600, signature_bits=256,
)  # fmt: skip


class MachineIssuance(IssuanceBase):
    async def check_host_names(self, storage: ReadView, names: Sequence[str]) -> None:
        """Raise InvalidRequest unless the default issuer can sign ``names`` now."""
        authorities = await self.authorities(storage)
        issuer, _ = authorities.signer(DEFAULT, self.clock.time())
        if await self.is_chain_revoked(issuer):
            raise InvalidRequest("the default issuer, or a CA above it, has been revoked: make another one the default")
        for problem in violations_by_issuer(Names(hosts=tuple(names)), (issuer, *authorities.parents(issuer))).values():
            raise InvalidRequest(problem)

    async def issue_for_machine(self, storage: View, names: Sequence[str], ttl: int) -> tuple[IssuedCertificate, str]:
        """Return a certificate and its private key in PEM. The mount's maximum TTL and the issuer can shorten it."""
        now, key = self.clock.time(), new_key()
        issuer, _ = (await self.authorities(storage)).signer(DEFAULT, now)
        validity = RequestedValidity(ttl=max(min(ttl, int(issuer.expires_at - now) - 1), 1))
        requested = Names(common_name=names[0], hosts=tuple(names))
        issued = await self.sign(storage, requested, key.public_key(), _ROLE, DEFAULT, validity)
        # The machine's status reports a late renewal, and knows whether any project still uses the certificate. It
        # still counts as the successor of one that the service had before.
        await self.dismiss_expiry(storage, CERTIFICATES + storage_name(issued.serial))
        return issued, key_pem(key).decode()

    async def is_withdrawn(self, storage: ReadView, serial: str, issuer_id: str) -> bool:
        """Return whether a certificate or a CA in its chain is revoked, or it or its issuer is gone."""
        issuer = (await self.authorities(storage)).issuers.get(issuer_id)
        certificate = await self.stored_certificate(storage, serial)
        if issuer is None or certificate is None or await self.is_chain_revoked(issuer):
            return True
        return await self.revocation_of(storage, certificate) is not None

    async def revoke_serial(self, storage: View, serial: str) -> None:
        if (certificate := await self.stored_certificate(storage, serial)) is not None:
            await self.revoke_certificate(storage, certificate)
