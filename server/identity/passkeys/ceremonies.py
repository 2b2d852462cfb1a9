"""The two WebAuthn ceremonies, registration and authentication, in the JSON format of WebAuthn Level 3.

py_webauthn parses and verifies everything that a browser sends. It is imported on first use, and runs in a thread. The
relying party ID and the origins come only from the stored configuration, never from a request.
"""

import asyncio
import base64
from collections.abc import Callable, Iterable, Mapping
from dataclasses import replace
from typing import TYPE_CHECKING, Any, Final

import orjson

from ....common.clock import Clock
from ....common.errors import InvalidRequest
from ....common.records import record_class
from ...access.namespaces.routing import Routing
from ...access.requests.privileged import root_view
from ...access.requests.request import CoreRequest
from ..store.passkey_records import CONFIG_NAME, Passkey, PasskeyStore, RelyingParty
from ..store.records import Profile
from ..store.store import IdentityStore
from . import cbor
from .challenges import CHALLENGE_TTL_SECONDS, Challenges
from .origins import with_public_address

if TYPE_CHECKING:
    from webauthn.helpers.structs import AuthenticationCredential


NOT_CONFIGURED: Final = "passkeys are not turned on for this server"
MAX_PASSKEYS: Final = 20  # for each entity
_MAX_NAME_LENGTH: Final = 64
_MAX_CREDENTIAL_BYTES: Final = 16 * 1024  # of its JSON
_MAX_CREDENTIAL_ID_BYTES: Final = 1023  # WebAuthn, section 7.1
# COSE's ES256, EdDSA and RS256. Authenticators take the first that they support, and a password manager may sync the
# passkey to an app that supports only ES256.
_ALGORITHMS: Final = (-7, -8, -257)


class PasskeyRejected(InvalidRequest):
    """A browser's response is malformed or was not accepted. Only a caller who is known may see the reason."""


@record_class(frozen=True, slots=True)
class Assertion:
    """A parsed, but not yet verified, response of ``navigator.credentials.get``."""

    credential: AuthenticationCredential
    challenge: bytes

    @property
    def entity_id(self) -> str:
        """The user handle, which is the ID of the entity for which the passkey was created. Empty if it is not one."""
        handle = self.credential.response.user_handle or b""
        return handle.decode() if len(handle) <= 64 and handle.replace(b"-", b"").isalnum() else ""


@record_class(frozen=True, slots=True)
class Verified:
    """A passkey whose response is correct. ``user_verified``: the authenticator checked a PIN or biometrics."""

    passkey: Passkey
    user_verified: bool


@record_class
class Ceremonies:
    _routing: Routing
    _identity: IdentityStore
    _clock: Clock
    _challenges: Challenges
    _public_url: Callable[[], str]

    async def find_relying_party(self, req: CoreRequest) -> RelyingParty | None:
        """Return the domain and the origins at which passkeys work now, or None."""
        party = await self.find_configuration(req)
        return party and with_public_address(party, self._public_url())

    async def find_configuration(self, req: CoreRequest) -> RelyingParty | None:
        """Return the stored configuration of the namespace or of its nearest ancestor that has one, or None."""
        for namespace in self._routing.tree.ancestors(req.namespace):
            if (party := await PasskeyStore(namespace.prefix).config.get(root_view(req), CONFIG_NAME)) is not None:
                return party
        return None

    async def relying_party(self, req: CoreRequest) -> RelyingParty:
        """Return the configuration that applies to a request. Raises PasskeyRejected if there is none."""
        party = await self.find_relying_party(req)
        if party is None:
            raise PasskeyRejected(NOT_CONFIGURED)
        return party

    async def usable_passkeys(self, req: CoreRequest, profile: Profile | None) -> list[Passkey]:
        """Return the passkeys of a user that work with the current configuration."""
        passkeys = () if profile is None else await self._identity.passkeys_of(req, profile.id)
        party = await self.find_relying_party(req) if passkeys else None
        return [passkey for passkey in passkeys if party is not None and passkey.rp_id == party.rp_id]

    async def request_options(
        self, req: CoreRequest, purpose: str, allowed: Iterable[Passkey] | None = None
    ) -> dict[str, Any]:
        """Return the options for ``navigator.credentials.get``. Without ``allowed``, the user chooses the account."""
        return {
            "allowCredentials": _descriptors(allowed or ()),
            "challenge": _encode(self._challenges.issue(purpose)),
            "rpId": (await self.relying_party(req)).rp_id,
            "timeout": CHALLENGE_TTL_SECONDS * 1000,
            "userVerification": "required" if allowed is None else "preferred",
        }

    async def verify_assertion(
        self, req: CoreRequest, profile: Profile, assertion: Assertion, purpose: str
    ) -> Verified:
        """Verify that one of an entity's passkeys has signed a challenge for ``purpose``. Raises PasskeyRejected.

        This changes nothing. The caller must ensure that the challenge is used once, and record the use of the passkey.
        """
        party = await self.find_relying_party(req)
        if party is None:
            raise PasskeyRejected(NOT_CONFIGURED)
        if not self._challenges.is_valid(assertion.challenge, purpose):
            raise _stale_challenge()
        passkeys = await self._identity.passkeys_of(req, profile.id)
        passkey = next((passkey for passkey in passkeys if passkey.id == assertion.credential.id), None)
        # A passkey that is not discoverable sends no user handle. After a merge, it names the former entity.
        foreign = assertion.credential.response.user_handle and assertion.entity_id not in (
            profile.id,
            *profile.entity.merged,
        )
        if passkey is None or passkey.rp_id != party.rp_id or foreign:
            raise PasskeyRejected("this passkey is not registered for the user")

        def verify() -> Verified:
            from webauthn import base64url_to_bytes, verify_authentication_response

            result = verify_authentication_response(
                credential=assertion.credential,
                expected_challenge=assertion.challenge,
                expected_rp_id=party.rp_id,
                expected_origin=list(party.origins),
                credential_public_key=base64url_to_bytes(passkey.public_key),
                credential_current_sign_count=passkey.sign_count,
            )
            return Verified(replace(passkey, sign_count=result.new_sign_count), result.user_verified)

        return await _run_library(verify)

    async def authenticate(self, req: CoreRequest, profile: Profile, assertion: Assertion, purpose: str) -> Verified:
        """Verify an assertion, consume its challenge, and record the use of the passkey. Raises PasskeyRejected."""
        verified = await self.verify_assertion(req, profile, assertion, purpose)
        self.use_challenge(req, assertion.challenge, purpose)
        await self._identity.passkeys.record_use(
            self._identity.view(req), profile.id, verified.passkey, self._clock.time()
        )
        return verified

    def use_challenge(self, req: CoreRequest, challenge: bytes, purpose: str) -> None:
        """Consume a challenge. Raises PasskeyRejected if it is not valid for ``purpose``, or was already used."""
        if not self._challenges.use(challenge, purpose, req.id):
            raise _stale_challenge()

    async def creation_options(
        self,
        req: CoreRequest,
        purpose: str,
        entity_id: str,
        account_name: str,
        excluded: Iterable[Passkey],
        *,
        strict: bool,
    ) -> dict[str, Any]:
        """Return the options for ``navigator.credentials.create``. Raises InvalidRequest if no passkey can be added.

        With ``strict``, the browser accepts only an authenticator that can replace a password.
        """
        party, requirement = await self.relying_party(req), "required" if strict else "preferred"
        _check_limit(await self._identity.passkeys_of(req, entity_id))
        return {
            "attestation": "none",
            "authenticatorSelection": {
                "requireResidentKey": strict,
                "residentKey": requirement,
                "userVerification": requirement,
            },
            "challenge": _encode(self._challenges.issue(purpose)),
            "excludeCredentials": _descriptors(excluded),
            "extensions": {"credProps": True},
            "pubKeyCredParams": [{"alg": algorithm, "type": "public-key"} for algorithm in _ALGORITHMS],
            "rp": {"id": party.rp_id, "name": "Caveau"},
            "timeout": CHALLENGE_TTL_SECONDS * 1000,
            "user": {"displayName": account_name, "id": _encode(entity_id.encode()), "name": account_name},
        }

    async def register(
        self,
        req: CoreRequest,
        purpose: str,
        entity_id: str,
        credential: Mapping[str, Any],
        name: str,
        *,
        mount_accessor: str,
        binding: str,
    ) -> tuple[Passkey, bytes]:
        """Verify a response of ``navigator.credentials.create``, and return the new passkey and its challenge. This
        changes nothing. Raises InvalidRequest.

        The passkey is bound to the userpass account only if it is discoverable and its authenticator verifies the user.
        """
        party, name = await self.relying_party(req), name.strip() or "Passkey"
        if len(name) > _MAX_NAME_LENGTH or not name.isprintable():
            raise InvalidRequest(f"the name of a passkey must have at most {_MAX_NAME_LENGTH} printable characters")

        def verify() -> tuple[Passkey, bytes]:
            from webauthn import verify_registration_response
            from webauthn.helpers import parse_registration_credential_json
            from webauthn.helpers.cose import COSEAlgorithmIdentifier

            parsed = parse_registration_credential_json(_bounded(credential))
            challenge = _challenge_of(parsed.response.client_data_json)
            if not self._challenges.is_valid(challenge, purpose):
                raise _stale_challenge()
            cbor.check_attestation_object(parsed.response.attestation_object)
            result = verify_registration_response(
                credential=parsed,
                expected_challenge=challenge,
                expected_rp_id=party.rp_id,
                expected_origin=list(party.origins),
                supported_pub_key_algs=[COSEAlgorithmIdentifier(algorithm) for algorithm in _ALGORITHMS],
            )
            if not 0 < len(result.credential_id) <= _MAX_CREDENTIAL_ID_BYTES:
                raise PasskeyRejected("the credential ID has an invalid length")
            passkey = Passkey(
                _encode(result.credential_id),
                party.rp_id,
                _encode(result.credential_public_key),
                result.sign_count,
                tuple(sorted({transport.value for transport in parsed.response.transports or ()})),
                name,
                self._clock.time(),
                mount_accessor=mount_accessor,
            )
            # Browsers that do not report the property usually create discoverable credentials.
            discoverable = credential.get("clientExtensionResults", {}).get("credProps", {}).get("rk", True)
            if binding and result.user_verified and discoverable:
                passkey = replace(passkey, binding=binding)
            return passkey, challenge

        passkey, challenge = await _run_library(verify)
        passkeys = await self._identity.passkeys_of(req, entity_id)
        _check_limit(passkeys)
        if any(other.id == passkey.id for other in passkeys):
            raise InvalidRequest("this passkey is already registered")
        return passkey, challenge


async def parse_assertion(credential: Mapping[str, Any]) -> Assertion:
    """Parse a response of ``navigator.credentials.get``. Raises PasskeyRejected."""

    def parse() -> Assertion:
        from webauthn.helpers import parse_authentication_credential_json

        parsed = parse_authentication_credential_json(_bounded(credential))
        cbor.check_authenticator_data(parsed.response.authenticator_data)
        return Assertion(parsed, _challenge_of(parsed.response.client_data_json))

    return await _run_library(parse)


def _check_limit(passkeys: tuple[Passkey, ...]) -> None:
    if len(passkeys) >= MAX_PASSKEYS:
        raise InvalidRequest(f"a user can have at most {MAX_PASSKEYS} passkeys; remove one first")


async def _run_library[T](work: Callable[[], T]) -> T:
    """Run ``work`` in a thread. Raises PasskeyRejected if it fails."""
    try:
        return await asyncio.to_thread(work)
    except PasskeyRejected, ImportError:
        raise
    except Exception as error:  # for malformed input, the library also raises the errors of its CBOR and key parsers
        raise PasskeyRejected(f"the passkey was not accepted: {str(error)[:200]!r}") from None


def _bounded(credential: Mapping[str, Any]) -> dict[str, Any]:
    """Return a credential as a dictionary. Raises PasskeyRejected if it is too large."""
    if len(orjson.dumps(dict(credential))) > _MAX_CREDENTIAL_BYTES:
        raise PasskeyRejected(f"the credential is larger than {_MAX_CREDENTIAL_BYTES} bytes")
    return dict(credential)


def _challenge_of(client_data_json: bytes) -> bytes:
    """Return the challenge in a browser's client data. Raises PasskeyRejected if another site embedded the page."""
    from webauthn.helpers import parse_client_data_json

    client_data = parse_client_data_json(client_data_json)
    if client_data.cross_origin:
        raise PasskeyRejected("passkeys cannot be used in a frame of another site")
    return client_data.challenge


def _stale_challenge() -> PasskeyRejected:
    return PasskeyRejected("the passkey challenge has expired or was already used; try again")


def _descriptors(passkeys: Iterable[Passkey]) -> list[dict[str, Any]]:
    return [{"id": passkey.id, "transports": passkey.transports, "type": "public-key"} for passkey in passkeys]


def _encode(value: bytes) -> str:
    return base64.urlsafe_b64encode(value).rstrip(b"=").decode()
