"""``new-account``, ``account/ID`` and ``key-change``: accounts and their keys (RFC 8555 section 7.3)."""

from dataclasses import field
from typing import Annotated, Any

from ....framework.messages import Response
from ....framework.params import Field, Params
from ....framework.storage import View
from ....framework.wire import MAP, STRINGS
from .config import NOT_REQUIRED
from .exchange import AcmeBase, Directory, SignedParams, SignedRequest, account_index_key, signed_route
from .jws import Message, decode, json_object, public_jwk
from .problems import (
    AccountDoesNotExist,
    ExternalAccountRequired,
    InvalidContact,
    KeyInUse,
    Problem,
    Unauthorized,
    UnsupportedContact,
)
from .records import DEACTIVATED, Account, EabKey, new_id

_MAX_CONTACTS, _MAX_CONTACT_LENGTH = 10, 320  # The length is in characters.


class AccountId(SignedParams):
    kid: Annotated[str, Field("ID of the account.", path=True)]


class NewAccount(Params):
    contact: Annotated[list[str], Field("E-mail addresses of the owner, as mailto: URLs.", STRINGS)] = field(
        default_factory=list
    )
    termsOfServiceAgreed: Annotated[bool, Field("Whether the client agrees to the terms of service.")] = False
    onlyReturnExisting: Annotated[bool, Field("Return the existing account of the key, but do not create one.")] = False
    externalAccountBinding: Annotated[
        dict[str, Any], Field("External account binding: a JWS that is signed with a key from acme/new-eab.", MAP)
    ] = field(default_factory=dict)


class AccountChange(Params):
    contact: Annotated[list[str], Field("E-mail addresses of the owner, as mailto: URLs.", STRINGS)] = field(
        default_factory=list
    )
    status: Annotated[str, Field("New status: deactivated, to close the account permanently.")] = ""


class KeyChange(Params):
    account: Annotated[str, Field("URL of the account.")]
    oldKey: Annotated[dict[str, Any], Field("Current public key of the account, as a JWK.", MAP)]


class AccountRoutes(AcmeBase):
    @signed_route("new-account")
    async def new_account(self, call: SignedRequest, p: SignedParams) -> Response:
        """Create an account for the key that signs the request, or find its existing account."""
        if call.account is not None:
            raise Problem("a new-account request must be signed with jwk instead of kid")
        payload = call.load(NewAccount)
        binding = payload.externalAccountBinding or None
        account = await self.find_account_by_key(call.storage, call.directory, call.jwk)
        if account is not None:
            # The account was created before the policy required a binding.
            if binding is not None and account.binding is None:
                account.eab = await self._consume_binding(call, binding)
                account.binding = binding
                account.save(call.storage)
            return _account_response(call, account, 200)
        if payload.onlyReturnExisting:
            raise AccountDoesNotExist("no account exists for this key")
        _check_contacts(payload.contact)
        eab = None
        if binding is not None:
            eab = await self._consume_binding(call, binding)
        elif call.directory.settings.eab_policy != NOT_REQUIRED:
            raise ExternalAccountRequired("an external account binding is required, with a key from acme/new-eab")
        account = Account(
            new_id(),
            dict(call.jwk),
            call.directory.path,
            payload.contact,
            payload.termsOfServiceAgreed,
            self.clock.time(),
            binding=binding,
            eab=eab,
            created=self.clock.time(),
        )
        account.save(call.storage)
        call.storage.put(account_index_key(call.directory.path, call.jwk), account.id.encode())
        return _account_response(call, account, 201)

    async def _consume_binding(self, call: SignedRequest, binding: dict[str, Any]) -> dict[str, str]:
        """Verify an external account binding (EAB) and delete its single-use key (section 7.3.4). Returns the key's
        metadata for the management API. Raises Problem if the binding is invalid.
        """
        message = Message.parse(binding)
        kid, url = message.protected.get("kid"), message.protected.get("url")
        key = await EabKey.find(call.storage, kid) if isinstance(kid, str) and "/" not in kid else None
        if key is None or key.directory != call.directory.name:
            raise Unauthorized(
                "the external account binding key (kid) is unknown, was already used, or belongs to another ACME "
                "directory"
            )
        message.verify_mac(decode(key.secret))
        if url != call.message.protected["url"] or public_jwk(json_object(message.payload)) != call.jwk:
            raise Problem("the URL or key in the external account binding does not match the account")
        key.remove(call.storage)
        return key.describe()

    @signed_route("account/{kid:segment}")
    async def account(self, call: SignedRequest, p: AccountId) -> Response:
        """Show, change or deactivate an account."""
        account = _require_own_account(call, p)
        if call.message.payload:
            change = call.load(AccountChange)
            if change.status not in ("", DEACTIVATED, account.status):
                raise Problem(f"the status of an account can only be changed to {DEACTIVATED}")
            account.status = change.status or account.status
            if "contact" in change.given:
                _check_contacts(change.contact)
                account.contact = change.contact
            account.save(call.storage)
        return _account_response(call, account, 200)

    @signed_route("key-change", not_in_vault=True)
    async def key_change(self, call: SignedRequest, p: SignedParams) -> Response:
        """Replace the key of the account (section 7.3.5)."""
        account = call.owner
        inner = Message.parse(json_object(call.message.payload))
        jwk = public_jwk(inner.protected.get("jwk"))
        inner.verify(jwk)
        change, _ = KeyChange.load(json_object(inner.payload), {})
        if inner.protected.get("url") != call.message.protected["url"]:
            raise Problem("the inner and the outer request are for different URLs")
        if change.account != _account_url(call.directory, account) or public_jwk(change.oldKey) != call.jwk:
            raise Problem("account or oldKey does not match the account that signed the request")
        await self._replace_key(call.storage, call.directory, account, dict(jwk))
        return _account_response(call, account, 200)

    async def _replace_key(self, storage: View, directory: Directory, account: Account, jwk: dict[str, str]) -> None:
        """Store ``jwk`` as the account's key and update the key index. Raises KeyInUse if an account already has it."""
        other = await self.find_account_by_key(storage, directory, jwk)
        if other is not None:
            problem = KeyInUse("the new key is already in use by another account")
            problem.headers = {"Location": _account_url(directory, other)}
            raise problem
        storage.delete(account_index_key(directory.path, account.jwk))
        account.jwk = jwk
        account.save(storage)
        storage.put(account_index_key(directory.path, jwk), account.id.encode())


def _require_own_account(call: SignedRequest, p: AccountId) -> Account:
    """Return the account in the path; raises Unauthorized if another account signed the request."""
    account = call.owner
    if account.id != p.kid:
        raise Unauthorized("the account does not match the signer of the request")
    return account


def _account_url(directory: Directory, account: Account) -> str:
    return directory.url(f"account/{account.id}")


def _account_response(call: SignedRequest, account: Account, status: int) -> Response:
    """Build the response that contains the ACME account object."""
    body: dict[str, Any] = {
        "status": account.status,
        "contact": account.contact,
        "termsOfServiceAgreed": account.terms_agreed,
        "orders": call.directory.url("orders"),
    }
    if account.binding is not None:
        body["externalAccountBinding"] = account.binding
    return call.json(body, status, location=_account_url(call.directory, account))


def _check_contacts(contacts: list[str]) -> None:
    """Raise Problem for an invalid contact."""
    if len(contacts) > _MAX_CONTACTS:
        raise InvalidContact(f"an account can have at most {_MAX_CONTACTS} contacts")
    for contact in contacts:
        scheme, _, address = contact.partition(":")
        if scheme.lower() != "mailto":
            raise UnsupportedContact("only mailto: contacts are supported")
        if (
            len(contact) > _MAX_CONTACT_LENGTH
            or not contact.isprintable()
            or address.count("@") != 1
            or set(address) & set("?, ")
        ):
            raise InvalidContact("a contact must be mailto: followed by a single email address")
