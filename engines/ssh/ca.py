"""``config/ca`` and ``issuers``: the CA keys that sign SSH certificates."""

import uuid
from collections.abc import Mapping
from dataclasses import replace
from typing import Annotated, Any, ClassVar, Final

from ...common.errors import InvalidRequest, NotFound, existing
from ...framework.concurrency.offload import run_keygen
from ...framework.leniency import vault_would_reject
from ...framework.messages import Request, Response
from ...framework.params import Field, NoParams, PageParams, Params
from ...framework.routes import compile_template, delete, list_, read, update
from ...framework.vault_types import ssh_public_key_problem
from .issuers import DEFAULT, Issuer, Issuers, NoDefaultIssuer
from .keys import PublicKey, encode_public_key, generate, normalize_key_text, parse_private
from .store import ISSUERS, Store

_ALREADY_CONFIGURED_MESSAGE: Final = (
    "keys are already configured; delete them before reconfiguring, or add another one with issuers/import"
)


_NO_MANAGED_KEYS_MESSAGE: Final = "this engine does not support managed keys in an HSM"


class KeyParams(Params):
    refused: ClassVar[Mapping[str, str]] = dict.fromkeys(
        ("managed_key_name", "managed_key_id"), _NO_MANAGED_KEYS_MESSAGE
    )

    private_key: Annotated[str, Field("An existing private key. Default: generate one.", sensitive=True)] = ""
    public_key: Annotated[
        str, Field("The public key that belongs to private_key.", vault_check=ssh_public_key_problem)
    ] = ""
    generate_signing_key: Annotated[bool, Field("Whether to generate a key if none is given.")] = True
    key_type: Annotated[
        str,
        Field(
            "Type of a new key: rsa, ec, ed25519, or a full name such as ssh-ed25519.",
            form_choices=("ssh-rsa", "ec", "ed25519"),
        ),
    ] = "ssh-rsa"
    key_bits: Annotated[int, Field("Size of a new key in bits; 0: 4096 for RSA, 256 for EC.")] = 0
    issuer_name: Annotated[str, Field("Name of the new issuer.")] = ""


class ImportParams(KeyParams):
    set_default: Annotated[bool, Field("Make it the default issuer.")] = False


class IssuerRef(Params):
    issuer_ref: Annotated[str, Field("Name or id of an issuer, or default.")] = DEFAULT


class IssuerParams(IssuerRef):
    issuer_name: Annotated[str, Field("New name of the issuer.")] = ""


class DefaultParams(Params):
    default: Annotated[str, Field("Name or id of the default issuer.")] = ""


class CaRoutes(Store):
    @read("config/ca")
    async def read_ca(self, req: Request, p: NoParams) -> dict[str, str]:
        """Show the default issuer."""
        return (await self.issuers(req.storage)).find(DEFAULT).describe()

    @update("config/ca")
    async def write_ca(self, req: Request, p: KeyParams) -> Response:
        """Generate or import the CA key that signs certificates, as the default issuer.

        If a default issuer exists, only its own key is accepted, because hosts that trust it would reject certificates
        from another key. Add more keys with issuers/import, and choose the default with config/issuers.
        """
        issuers = await self.issuers(req.storage)
        if issuers.default and not (
            p.private_key and _public_key_blob(await _issuer_from_params(p)) == _public_key_blob(issuers.find(DEFAULT))
        ):
            raise InvalidRequest(_ALREADY_CONFIGURED_MESSAGE)
        vault_would_reject("the mount already has a CA key", when=bool(issuers.default))
        return await self._add_issuer(req, p, make_default=True)

    @delete("config/ca")
    async def delete_ca(self, req: Request, p: NoParams) -> Response | None:
        """Delete all issuers with their keys."""
        count = len((await self.issuers(req.storage)).all)
        req.storage.delete(ISSUERS)
        if count <= 1:  # No warning, as in Vault, which has only one issuer.
            return None
        return Response(warnings=[f"Deleted {count} issuers, including default issuer if configured."])

    @read("public_key", auth=False)
    async def read_public_key(self, req: Request, p: NoParams) -> Response:
        """Return the public key of the default issuer, as a line of text."""
        try:
            return _public_key_response((await self.issuers(req.storage)).find(DEFAULT))
        except NoDefaultIssuer as error:
            raise NotFound(str(error)) from None

    @read("config/issuers", not_in_vault=True)
    async def read_default(self, req: Request, p: NoParams) -> dict[str, str]:
        """Show the id of the default issuer."""
        return {"default": (await self.issuers(req.storage)).find(DEFAULT).id}

    @update("config/issuers", not_in_vault=True)
    async def write_default(self, req: Request, p: DefaultParams) -> Response:
        """Choose the default issuer."""
        if p.default in ("", DEFAULT):
            raise InvalidRequest("invalid issuer specification; must be non-empty and can't be 'default'.")
        issuers = await self.issuers(req.storage)
        chosen = issuers.find(p.default)
        if chosen.id == issuers.default:
            return Response(warnings=["The default issuer is already set to the specified issuer."])
        self.save_issuers(req.storage, replace(issuers, default=chosen.id))
        warning = (
            f"Previous default ({issuers.default}) has been updated with the issuer '{p.default}' (resolved to"
            f" {chosen.id})"
        )
        return Response(data={"default": chosen.id}, warnings=[warning] if issuers.default else [])

    @list_("issuers", not_in_vault=True)
    async def list_issuers(self, req: Request, p: PageParams) -> dict[str, Any]:
        """List the issuers."""
        issuers = await self.issuers(req.storage)
        ids = existing([id_ for id_ in sorted(issuers.all) if id_ > p.after][: p.limit if p.limit > 0 else None])
        return {"keys": ids, "key_info": {
            id_: {"issuer_name": issuers.all[id_].name, "public_key": issuers.all[id_].public_key,
                  "is_default": id_ == issuers.default}
            for id_ in ids
        }}  # fmt: skip

    @update("issuers/import[/{issuer_name}]", not_in_vault=True)
    async def import_issuer(self, req: Request, p: ImportParams) -> Response:
        """Generate or import a key as an additional issuer. The first one becomes the default."""
        return await self._add_issuer(req, p, make_default=p.set_default)

    @read("issuer/{issuer_ref}", not_in_vault=True)
    async def read_issuer(self, req: Request, p: IssuerRef) -> dict[str, str]:
        """Show an issuer."""
        return (await self.issuers(req.storage)).find(p.issuer_ref).describe()

    @read("issuer/{issuer_ref}/public_key", auth=False, not_in_vault=True)
    async def read_issuer_key(self, req: Request, p: IssuerRef) -> Response:
        """Return the public key of an issuer, as a line of text."""
        return _public_key_response((await self.issuers(req.storage)).find(p.issuer_ref))

    @update("issuer/{issuer_ref}", not_in_vault=True)
    async def rename_issuer(self, req: Request, p: IssuerParams) -> dict[str, str]:
        """Rename an issuer."""
        issuers = await self.issuers(req.storage)
        issuer = issuers.find(p.issuer_ref)
        if p.issuer_name != issuer.name:
            _check_issuer_name(issuers, p.issuer_name)
            issuer = replace(issuer, name=p.issuer_name)
            self.save_issuers(req.storage, issuers.with_issuer(issuer))
        return issuer.describe()

    @delete("issuer/{issuer_ref}", not_in_vault=True)
    async def delete_issuer(self, req: Request, p: IssuerRef) -> Response:
        """Delete an issuer with its key. Its certificates stay valid where its public key is trusted."""
        issuers = await self.issuers(req.storage)
        try:
            issuer = issuers.find(p.issuer_ref)
        except InvalidRequest:
            return Response()
        self.save_issuers(req.storage, issuers.without(issuer))
        if issuer.id != issuers.default:
            return Response()
        return Response(warnings=[
            f"Deleted issuer {issuer.id} (via issuer_ref {p.issuer_ref}); this was configured as the default issuer."
            " Operations without an explicit issuer will not work until a new default is configured."
        ])  # fmt: skip

    async def _add_issuer(self, req: Request, p: KeyParams, *, make_default: bool) -> Response:
        """Generate or import a CA key and store it as an issuer. An existing issuer with the same public key is
        reused.
        """
        issuers = await self.issuers(req.storage)
        issuer = await _issuer_from_params(p)
        duplicate = next(
            (other for other in issuers.all.values() if _public_key_blob(other) == _public_key_blob(issuer)), None
        )
        warnings = []
        if duplicate:
            issuer = duplicate
            warnings = ["An issuer with the provided public key already exists, returning the existing issuer"]
        else:
            _check_issuer_name(issuers, p.issuer_name)
        default = issuer.id if make_default or not issuers.default else issuers.default
        self.save_issuers(req.storage, replace(issuers.with_issuer(issuer), default=default))
        return Response(data=issuer.describe(), warnings=warnings)


async def _issuer_from_params(p: KeyParams) -> Issuer:
    """Create an issuer from the key in the request, or from a newly generated one. Raises InvalidRequest."""
    if p.private_key:
        key = await run_keygen(parse_private, p.private_key)  # too slow for the threads that sign
        public = normalize_key_text(p.public_key).lstrip() or encode_public_key(key)
        try:
            matches = PublicKey.parse(public).blob == PublicKey.parse(encode_public_key(key)).blob
        except ValueError as error:
            raise InvalidRequest(f"could not parse public_key provided value: {error}") from None
        if not matches:
            raise InvalidRequest("the public_key does not belong to the private_key")
    elif p.public_key:
        raise InvalidRequest(
            "only one of public_key and private_key set; both must be set to use, or both must be blank to"
            " auto-generate"
        )
    elif not p.generate_signing_key:
        raise InvalidRequest("missing public_key")
    else:
        key = await generate(p.key_type, p.key_bits)
        public = encode_public_key(key)
    return Issuer(str(uuid.uuid4()), p.issuer_name, public, key)


def _public_key_blob(issuer: Issuer) -> bytes:
    """Return the issuer's public key in SSH wire format, without its comment."""
    return PublicKey.parse(issuer.public_key).blob


def _check_issuer_name(issuers: Issuers, name: str) -> None:
    """Raise InvalidRequest if ``name`` is reserved, malformed or already in use."""
    if name == DEFAULT:
        raise InvalidRequest("reserved keyword 'default' can not be used as issuer name")
    if name and not compile_template("{name}", folder=False).fullmatch(name):
        raise InvalidRequest("issuer name contained invalid characters")
    if name and any(name in (issuer.name, issuer.id) for issuer in issuers.all.values()):
        raise InvalidRequest("issuer name already in use")


def _public_key_response(issuer: Issuer) -> Response:
    return Response(body=issuer.public_key.encode(), content_type="text/plain")
