"""``cel/roles``, ``cel/issue`` and ``cel/sign``."""

from collections.abc import Mapping
from typing import Annotated, Any

import orjson
from cryptography import x509
from cryptography.x509.oid import ExtendedKeyUsageOID

from ....common.errors import InvalidRequest, existing
from ....framework.listing import list_response
from ....framework.messages import Lease, Request, Response
from ....framework.params import Field, PageParams, Params
from ....framework.routes import delete, list_, patch, read, update
from ....framework.toolkit.cel.evaluator import Message
from ....framework.toolkit.cel.roles import CEL_ROLES, CelEngine, ProgramParams
from ....framework.wire import SECONDS
from .. import name_policy, pem, responses
from ..certificate_builder import CertificateTemplate
from ..intermediates import subordinate_path_length
from ..issuance import IssuanceBase, IssuedCertificate, RequestedValidity
from ..keypairs import PublicKey, generate
from ..lifetimes import compute_validity, limit_to_issuer_expiry
from ..role_fields import RoleFields
from . import template
from .parsed_csr import describe_csr
from .schema import SCHEMA


class CelRoleName(Params):
    name: Annotated[str, Field("Name of the role.")]


class CelRole(CelRoleName, ProgramParams): ...


class CelRequestParams(Params):
    """The program gets the whole request as ``request``. It decides which of these fields apply."""

    open = True
    role: Annotated[str, Field("Name of the role.", path=True)]
    ttl: Annotated[int, Field("Requested lifetime.", SECONDS)] = 0
    not_before: Annotated[str, Field("Requested start of the validity period.")] = ""
    not_after: Annotated[str, Field("Requested end of the validity period.")] = ""
    not_before_duration: Annotated[int, Field("Requested time before now at which the validity period starts.")] = 30
    signature_bits: Annotated[int, Field("Requested size of the hash in RSA signatures.")] = 0
    use_pss: Annotated[bool, Field("Whether RSA-PSS is requested.")] = False
    remove_roots_from_chain: Annotated[
        bool, Field("Leave self-signed certificates out of ca_chain. This does not depend on the program.")
    ] = False


class CelIssueParams(CelRequestParams):
    key_type: Annotated[str, Field("Requested type of key.")] = ""
    key_bits: Annotated[int, Field("Requested size of the key in bits.")] = 0


class CelSignParams(CelRequestParams):
    csr: Annotated[str, Field("The certificate signing request, in PEM. The program also gets it as parsed_csr.")] = ""


class CelRoutes(CelEngine, IssuanceBase):
    schema = SCHEMA

    @list_("cel/roles", not_in_vault=True)
    async def list_cel_roles(self, req: Request, p: PageParams) -> dict[str, Any]:
        """List the roles with CEL programs."""
        return await list_response(req, CEL_ROLES, p)

    @read("cel/roles/{name}", not_in_vault=True)
    async def read_cel_role(self, req: Request, p: CelRoleName) -> dict[str, Any]:
        """Show a role with a CEL program."""
        stored = existing(await self.cel_role(req.storage, p.name))
        return {"name": p.name, "cel_program": stored}

    @update("cel/roles/{name}", not_in_vault=True)
    async def write_cel_role(self, req: Request, p: CelRole) -> dict[str, Any]:
        """Create or replace a role. Its program decides which certificates clients get: nothing else limits them.

        Besides template, the ValidationOutput that it returns can set issuer_ref, key_type, key_bits, signature_bits,
        use_pss, no_store, generate_lease and warnings.
        """
        checked = await self.validate_program(p.cel_program, await self.cel_role(req.storage, p.name))
        req.storage.put(CEL_ROLES + p.name, orjson.dumps(checked))
        return {"name": p.name, "cel_program": checked}

    @patch("cel/roles/{name}", not_in_vault=True)
    async def patch_cel_role(self, req: Request, p: CelRole) -> dict[str, Any]:
        """Update the program of a role. Omitted parts keep their values."""
        stored = await self.cel_role(req.storage, p.name)
        if stored is None:
            raise InvalidRequest("Unable to fetch cel role entry to patch")
        p.cel_program = {} if req.data.get("cel_program", {}) is None else stored | p.cel_program
        return await self.write_cel_role(req, p)

    @delete("cel/roles/{name}", loses="nothing", not_in_vault=True)
    async def delete_cel_role(self, req: Request, p: CelRoleName) -> Response:
        """Delete a role. Certificates issued with it stay valid."""
        req.storage.delete(CEL_ROLES + p.name)
        return Response(status=200)

    @update("cel/issue/{role}", not_in_vault=True)
    async def issue_by_cel(self, req: Request, p: CelIssueParams) -> Response:
        """Generate a key and issue a certificate for it, as the program of the role decides."""
        output = await self._evaluate_role(await self._require_cel_role(req, p), p, {})
        private = await generate(output.get("key_type", "rsa"), int(output.get("key_bits", 0)))
        issued = await self._issue_from_output(req, output, private.public_key(), b"")
        return self._cel_response(issued, output, p, responses.private_key_data(private, "pem", ""))

    @update("cel/sign/{role}", not_in_vault=True)
    async def sign_by_cel(self, req: Request, p: CelSignParams) -> Response:
        """Issue a certificate for a signing request, as the program of the role decides."""
        program = await self._require_cel_role(req, p)
        csr = await self.parse_verified_csr(pem.request(p.csr))
        output = await self._evaluate_role(program, p, describe_csr(csr))
        identifier = template.bytes_field(output, "subject_key_id") or template.bytes_field(
            output["template"], "SubjectKeyId"
        )
        issued = await self._issue_from_output(req, output, csr.key, identifier)
        return self._cel_response(issued, output, p, {"private_key": "", "private_key_type": ""})

    async def _require_cel_role(self, req: Request, p: CelRequestParams) -> Mapping[str, Any]:
        """Return the stored CEL role that the request names. Raises InvalidRequest if it does not exist."""
        stored = await self.cel_role(req.storage, p.role)
        if stored is None:
            raise InvalidRequest("CEL role not found")
        return stored

    async def _evaluate_role(
        self, program: Mapping[str, Any], p: CelRequestParams, csr: dict[str, Any]
    ) -> template.Values:
        """Run a role's CEL program and return its ``ValidationOutput``. Raises InvalidRequest if it denies the
        request.
        """
        inputs = {"request": {**p.extra, "role": p.role}, "parsed_csr": csr}
        result = await self.programs.evaluate(program, self.clock.time(), inputs)
        if isinstance(result, str) and result:
            raise InvalidRequest(result)
        if isinstance(result, str | bool):
            raise InvalidRequest("request denied")
        if not isinstance(result, Message) or result.name != "ValidationOutput" or "template" not in result.value:
            raise InvalidRequest(
                "the CEL program must return a ValidationOutput with a template, a string or a boolean"
            )
        return result.value

    async def _issue_from_output(
        self, req: Request, output: template.Values, key: PublicKey, identifier: bytes
    ) -> IssuedCertificate:
        """Sign the certificate that a CEL program's output describes, and store it unless ``no_store`` is set."""
        cert_template: template.Values = output["template"]
        authorities = await self.authorities(req.storage)
        issuer, _ = authorities.signer(output.get("issuer_ref", "default"), self.clock.time())
        requested: Any = RequestedValidity(
            not_before=cert_template.get("NotBefore", ""), not_after=cert_template.get("NotAfter", "")
        )
        validity = compute_validity(requested, RoleFields(), self.mount_ttls(), self.clock.time(), may_backdate=True)
        subject, names = template.subject_and_names(cert_template)
        extensions = template.override_extensions(
            [*names, *template.extensions(cert_template)], template.extra_extensions(cert_template)
        )
        for extension, _ in extensions:
            if isinstance(extension, x509.BasicConstraints) and extension.ca:
                subordinate_path_length(
                    issuer.certificate, -1 if extension.path_length is None else extension.path_length
                )
        to_sign = CertificateTemplate(
            subject,
            key,
            limit_to_issuer_expiry(validity, issuer.expires_at, issuer.leaf_not_after_behavior),
            extensions,
            identifier,
        )
        bits = int(output.get("signature_bits", 0))
        issued = await self.sign_template(
            req.storage, authorities, issuer, to_sign, bits, pss=output.get("use_pss", False)
        )
        if self.context.system and self.system.signs_listener():
            # The signed certificate is checked, because a program can also give its names as a raw extension.
            hosts = _server_names(x509.load_der_x509_certificate(issued.der))
            if name := name_policy.impersonating_name(hosts, await self.system.listener_names()):
                raise InvalidRequest(
                    f"a certificate for {name} could impersonate this server, so it needs a role that lists that name, "
                    "and not a CEL role"
                )
        if not output.get("no_store"):
            await self.store_issued(req.storage, issued.serial, issued.der)
        return issued

    def _cel_response(
        self, issued: IssuedCertificate, output: template.Values, p: CelRequestParams, private: dict[str, str]
    ) -> Response:
        """Build the response for a certificate issued by a CEL role, with a lease if the program requested one."""
        data = responses.issued_certificate_data(issued, "pem", private, without_roots=p.remove_roots_from_chain)
        lease = None
        if output.get("generate_lease") and not output.get("no_store"):
            ttl = int(data["expiration"] - self.clock.time())
            lease = Lease("certificate", ttl, ttl, renewable=False, internal={"serial_number": issued.serial})
        return Response(data=data, warnings=[*issued.warnings, *output.get("warnings", ())], lease=lease)


def _server_names(certificate: x509.Certificate) -> list[str]:
    """Return the names for which a TLS client could accept a certificate from a server."""
    try:
        extensions = [extension.value for extension in certificate.extensions]
    except ValueError, x509.UnsupportedGeneralNameType:
        raise InvalidRequest("the CEL program returned a malformed extension") from None
    if x509.ExtendedKeyUsage([ExtendedKeyUsageOID.CLIENT_AUTH]) in extensions:
        return []
    sans = [name for each in extensions if isinstance(each, x509.SubjectAlternativeName) for name in each]
    hosts = [name for name in sans if isinstance(name, x509.DNSName | x509.IPAddress)]
    return [str(name.value) for name in (*certificate.subject.get_attributes_for_oid(x509.NameOID.COMMON_NAME), *hosts)]
