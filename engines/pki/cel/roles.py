"""``cel/roles``, ``cel/issue`` and ``cel/sign``."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Annotated, Any

import orjson
from cryptography import x509

from ....framework.cel import CEL_ROLES, CelEngine, Message, ProgramParams
from ....framework.errors import InvalidRequest, existing
from ....framework.listing import listed
from ....framework.messages import Lease, Request, Response
from ....framework.params import Field, PageParams, Params
from ....framework.routes import delete, list_, patch, read, update
from ....framework.wire import SECONDS
from .. import pem, responses
from ..certificate_builder import CertificateTemplate
from ..intermediates import path_length
from ..issuance import Issued, Issuing, Wishes
from ..keypairs import PublicKey, generate
from ..lifetimes import lifetime, within
from ..role_fields import RoleFields
from . import template
from .parsed_csr import described
from .schema import SCHEMA


class CelRoleName(Params):
    name: Annotated[str, Field("Name of the role.")]


class CelRole(CelRoleName, ProgramParams): ...


class Wanted(Params):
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


class IssueWanted(Wanted):
    key_type: Annotated[str, Field("Requested type of key.")] = ""
    key_bits: Annotated[int, Field("Requested size of the key in bits.")] = 0


class SignWanted(Wanted):
    csr: Annotated[str, Field("The certificate signing request, in PEM. The program also gets it as parsed_csr.")] = ""


class CelRoutes(CelEngine, Issuing):
    schema = SCHEMA

    @list_("cel/roles")
    async def list_cel_roles(self, req: Request, p: PageParams) -> dict[str, Any]:
        """List the roles with CEL programs."""
        return await listed(req, CEL_ROLES, p)

    @read("cel/roles/{name}")
    async def read_cel_role(self, req: Request, p: CelRoleName) -> dict[str, Any]:
        """Show a role with a CEL program."""
        stored = existing(await self.cel_role(req.storage, p.name))
        return {"name": p.name, "cel_program": stored}

    @update("cel/roles/{name}")
    async def write_cel_role(self, req: Request, p: CelRole) -> dict[str, Any]:
        """Create or replace a role. Its program decides which certificates clients get: nothing else limits them."""
        checked = await self.checked(p.cel_program)
        req.storage.put(CEL_ROLES + p.name, orjson.dumps(checked))
        return {"name": p.name, "cel_program": checked}

    @patch("cel/roles/{name}")
    async def patch_cel_role(self, req: Request, p: CelRole) -> dict[str, Any]:
        """Update the program of a role. Omitted parts keep their values."""
        stored = await self.cel_role(req.storage, p.name)
        if stored is None:
            raise InvalidRequest("Unable to fetch cel role entry to patch")
        p.cel_program = stored | p.cel_program
        return await self.write_cel_role(req, p)

    @delete("cel/roles/{name}", loses="nothing")
    async def delete_cel_role(self, req: Request, p: CelRoleName) -> Response:
        """Delete a role. Certificates issued with it stay valid."""
        req.storage.delete(CEL_ROLES + p.name)
        return Response(status=200)

    @update("cel/issue/{role}")
    async def issue_by_cel(self, req: Request, p: IssueWanted) -> Response:
        """Generate a key and issue a certificate for it, as the program of the role decides."""
        output = await self._decide(await self._need(req, p), p, {})
        private = await generate(output.get("key_type", "rsa"), int(output.get("key_bits", 0)))
        issued = await self._issue(req, output, private.public_key(), b"")
        return self._answer_by_cel(issued, output, p, responses.key(private, "pem", ""))

    @update("cel/sign/{role}")
    async def sign_by_cel(self, req: Request, p: SignWanted) -> Response:
        """Issue a certificate for a signing request, as the program of the role decides."""
        program = await self._need(req, p)
        csr = await self.signing_request(pem.request(p.csr))
        output = await self._decide(program, p, described(csr))
        identifier = template.raw(output, "subject_key_id") or template.raw(output["template"], "SubjectKeyId")
        issued = await self._issue(req, output, csr.key, identifier)
        return self._answer_by_cel(issued, output, p, {"private_key": "", "private_key_type": ""})

    async def _need(self, req: Request, p: Wanted) -> Mapping[str, Any]:
        stored = await self.cel_role(req.storage, p.role)
        if stored is None:
            raise InvalidRequest("CEL role not found")
        return stored

    async def _decide(self, program: Mapping[str, Any], p: Wanted, csr: dict[str, Any]) -> template.Values:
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
            raise InvalidRequest("the CEL program must return a ValidationOutput with a template, a text or a boolean")
        return result.value

    async def _issue(self, req: Request, output: template.Values, key: PublicKey, identifier: bytes) -> Issued:
        """Sign the certificate that a CEL program's output describes, and store it unless ``no_store`` is set."""
        cert_template: template.Values = output["template"]
        authorities = await self.authorities(req.storage)
        issuer, _ = authorities.signer(output.get("issuer_ref", "default"), self.clock.time())
        requested: Any = Wishes(
            not_before=cert_template.get("NotBefore", ""), not_after=cert_template.get("NotAfter", "")
        )
        validity = lifetime(requested, RoleFields(), self.lifetimes(), self.clock.time())
        subject, names = template.subject_and_names(cert_template)
        extensions = template.replaced([*names, *template.extensions(cert_template)], template.further(cert_template))
        for extension, _ in extensions:
            if isinstance(extension, x509.BasicConstraints) and extension.ca:
                path_length(issuer.certificate, -1 if extension.path_length is None else extension.path_length)
        to_sign = CertificateTemplate(
            subject, key, within(validity, issuer.ends, issuer.leaf_not_after_behavior), extensions, identifier
        )
        bits = int(output.get("signature_bits", 0))
        issued = await self.sign_plan(req.storage, authorities, issuer, to_sign, bits, pss=output.get("use_pss", False))
        if not output.get("no_store"):
            self.keep(req.storage, issued.serial, issued.der)
        return issued

    def _answer_by_cel(self, issued: Issued, output: template.Values, p: Wanted, private: dict[str, str]) -> Response:
        """Build the response for a certificate issued by a CEL role, with a lease if the program requested one."""
        data = responses.issued(issued, "pem", private, without_roots=p.remove_roots_from_chain)
        lease = None
        if output.get("generate_lease") and not output.get("no_store"):
            ttl = int(data["expiration"] - self.clock.time())
            lease = Lease("certificate", ttl, ttl, renewable=False, internal={"serial_number": issued.serial})
        return Response(data=data, warnings=[*issued.warnings, *output.get("warnings", ())], lease=lease)
