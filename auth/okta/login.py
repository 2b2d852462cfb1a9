"""Login with a username, a password and optionally an MFA factor, all verified by Okta."""

import asyncio
from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from typing import Annotated, Any, override

from ...common.errors import InvalidCredentials, InvalidRequest, NotFound, PermissionDenied, ServiceUnreachable
from ...common.records import record_class
from ...framework import Auth, Context, Field, Params, Request, Response, read, update
from ...framework.clients.http_client import HttpClient
from ...framework.storage import ReadView
from ...framework.vault_types import line_end_problem
from ...framework.wire import ANY_CASE, LINE
from ..members import is_safe_to_forward
from .api import ApiError, CredentialsRejected, Factor, Okta, Transaction
from .config import Config, ConfigRoutes
from .members import Members

_PUSH_TIMEOUT_SECONDS = 50  # Most clients time out after a minute.
_POLL_SECONDS = 1.0
_PUSH, _TOTP = "push", "token:software:totp"
_PROVIDERS = ("GOOGLE", "OKTA")
_BYPASSABLE_STATUSES = ("MFA_REQUIRED", "MFA_ENROLL", "MFA_ENROLL_ACTIVATE")
_FAILED_MESSAGE = "okta authentication failed"
_MAX_NONCE_LENGTH = 256


class LoginParams(Params):
    username: Annotated[str, Field("Name of the user at Okta.", ANY_CASE)]
    password: Annotated[str, Field("Password of the user.", LINE, sensitive=True, vault_check=line_end_problem)] = ""
    totp: Annotated[str, Field("Passcode of Okta Verify or Google Authenticator.", LINE, sensitive=True)] = ""
    provider: Annotated[str, Field("MFA provider to use if the user has several: okta or google.")] = ""
    nonce: Annotated[
        str,
        Field("Client-generated nonce. While the login waits, verify/NONCE returns the answer to a number challenge."),
    ] = ""


class NonceParams(Params):
    nonce: Annotated[str, Field("The nonce of a login that is waiting for the user.")]


@record_class(frozen=True, slots=True)
class User:
    """A user authenticated by Okta. ``login`` is the full username. ``groups`` is None if there is no API token."""

    login: str
    groups: Sequence[str] | None
    warnings: Sequence[str]


class OktaLogins(Members, ConfigRoutes):
    """Log in with a username and password that Okta checks."""

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self._client = HttpClient()
        self._challenge_numbers: dict[str, int] = {}  # Correct choices of pending number challenges, by login nonce.
        self._pending_pushes: set[str] = set()  # IDs of the users with a pending push.

    @override
    async def cleanup(self) -> None:
        await self._client.close()

    @update("login/{username:some}", auth=False, login="username", login_listener=True)
    async def login(self, req: Request, p: LoginParams) -> Response:
        """Log in. If Okta sends a push notification, the request waits until the user responds."""
        if p.provider and p.provider.upper() not in _PROVIDERS:
            raise InvalidRequest(f"provider must be one of {', '.join(_PROVIDERS)}")
        config = await self._require_config(req.storage)
        if not config.settings.allows(req.remote_address):
            raise PermissionDenied
        user = await req.once(lambda: self._authenticate(req, config, p))
        internal = {"username": p.username, "password": p.password}
        # Typing a short name must not evade the mapping of the full one. Combining two mappings would give a token
        # more permissions than either name has.
        is_mapped = await self.get_member(req.storage, "user", p.username)
        if not is_mapped and await self.get_member(req.storage, "user", user.login):
            internal["login"] = user.login
        policies, groups = await self.resolve_policies_and_groups(
            req.storage, _mapped_name(internal), user.groups or ()
        )
        auth = config.settings.auth(
            req.remote_address,
            display_name=p.username,
            meta={"username": p.username, "policies": ",".join(policies)},
            alias_name=user.login,
            internal=internal,
        )
        auth.policies += policies
        return Response(auth=replace(auth, group_aliases=groups), warnings=user.warnings)

    @override
    async def renew_login(self, req: Request, auth: Auth) -> Auth:
        """Renew a token by authenticating again with the stored password. Okta may send another push notification."""
        config = await self._require_config(req.storage)
        p = LoginParams(username=auth.internal["username"], password=auth.internal["password"])
        user = await req.once(lambda: self._authenticate(req, config, p))
        name = _mapped_name(auth.internal)
        policies, groups = await self.resolve_policies_and_groups(req.storage, name, user.groups or ())
        return replace(config.settings.renewed(auth, policies), group_aliases=groups)

    @override
    def login_account(self, internal: Mapping[str, Any]) -> tuple[str, ...]:
        return (_mapped_name(internal),)

    async def account_policies(
        self, storage: ReadView, account: tuple[str, ...], issued: Collection[str]
    ) -> Sequence[str] | None:
        config = await self.config(storage)
        if config is None:
            return None
        return [*config.settings.token_policies, *await self.mapped_policies(storage, account[0], issued)]

    @override
    def adopted_login(self, internal: Mapping[str, Any], meta: Mapping[str, str]) -> Mapping[str, Any]:
        return {"username": meta.get("username", ""), "password": internal.get("password", "")}

    @read("verify/{nonce:some}", auth=False, external=True, writes=False, login_listener=True)
    async def number(self, req: Request, p: NonceParams) -> dict[str, Any]:
        """Read the number that the user must select on their phone to complete a number challenge."""
        if p.nonce not in self._challenge_numbers:
            raise NotFound
        return {"correct_answer": self._challenge_numbers[p.nonce]}

    async def _require_config(self, storage: ReadView) -> Config:
        """Return the mount's configuration. Raises InvalidRequest if it has not been configured."""
        config = await self.config(storage)
        if config is None:
            raise InvalidRequest("Okta auth method not configured")
        return config

    async def _authenticate(self, req: Request, config: Config, p: LoginParams) -> User:
        """Authenticate a user with Okta, including MFA, and fetch their groups.

        Raises InvalidCredentials if Okta rejects the user, and ServiceUnreachable if the API call fails.
        """
        if not is_safe_to_forward(p.username, p.password):
            raise InvalidCredentials(_FAILED_MESSAGE, known=False)
        okta, address = Okta(self._client, config.url, config.api_token), req.headers.get("x-forwarded-for", "")
        try:
            transaction = await okta.log_in(p.username, p.password)
            if transaction.status == "MFA_REQUIRED" and not config.bypass_okta_mfa:
                transaction = await self._verify_mfa(okta, transaction, p, address)
            warnings = _check_status(config, transaction)
            groups = await okta.groups(transaction.user) if config.api_token else None
        except CredentialsRejected as error:
            raise InvalidCredentials(f"Okta auth failed: {error}", known=True) from None
        except ApiError as error:
            raise ServiceUnreachable("Okta", str(error)) from None
        if groups == []:
            warnings.append("no Okta groups found; only policies from locally-defined groups available")
        return User(transaction.login or p.username, groups, warnings)

    async def _verify_mfa(self, okta: Okta, transaction: Transaction, p: LoginParams, address: str) -> Transaction:
        """Complete MFA by verifying a TOTP passcode if one was given, or else by sending a push notification."""
        provider = p.provider.upper()
        factors = {
            factor.kind: factor
            for factor in transaction.factors
            if factor.provider in _PROVIDERS and provider in ("", factor.provider)
        }
        if p.totp and _TOTP in factors:
            return await okta.verify(transaction, factors[_TOTP], p.totp)
        if _PUSH in factors:
            return await self._verify_push(okta, transaction, factors[_PUSH], p.nonce, address)
        if _TOTP in factors:
            raise InvalidRequest("'totp' passcode parameter is required to perform MFA")
        raise InvalidRequest("Okta Verify Push or TOTP or Google TOTP factor is required in order to perform MFA")

    async def _verify_push(
        self, okta: Okta, transaction: Transaction, factor: Factor, nonce: str, address: str
    ) -> Transaction:
        """Send a push notification and poll until the user responds. Raises InvalidCredentials on denial or timeout."""
        # Limits MFA fatigue attacks: users who get one push after another eventually approve one.
        if transaction.user in self._pending_pushes:
            raise InvalidRequest("an Okta Verify push for this user is already pending: approve or deny it first")
        self._pending_pushes.add(transaction.user)
        try:
            async with asyncio.timeout(_PUSH_TIMEOUT_SECONDS):
                current = await okta.verify(transaction, factor, forwarded_for=address)
                while current.status == "MFA_CHALLENGE" and current.result == "WAITING":
                    if current.number is not None:
                        if not 0 < len(nonce) <= _MAX_NONCE_LENGTH:
                            raise InvalidRequest(
                                "nonce must be provided during login request when presented with number challenge"
                            )
                        self._challenge_numbers[nonce] = current.number
                    await asyncio.sleep(_POLL_SECONDS)
                    current = await okta.verify(transaction, factor)
        except TimeoutError:
            raise InvalidCredentials("failed to complete multi-factor authentication", known=True) from None
        finally:
            self._pending_pushes.discard(transaction.user)
            self._challenge_numbers.pop(nonce, None)
        if current.result == "REJECTED":
            raise InvalidCredentials("multi-factor authentication denied", known=True)
        if current.result == "TIMEOUT":
            raise InvalidCredentials("failed to complete multi-factor authentication", known=True)
        return current


def _mapped_name(internal: Mapping[str, Any]) -> str:
    """Return the name whose ``users/`` mapping applies to a login."""
    return str(internal.get("login") or internal.get("username", ""))


def _check_status(config: Config, transaction: Transaction) -> list[str]:
    """Check the final status of a transaction, and return warnings for the user.

    Raises InvalidCredentials if authentication failed, and InvalidRequest if the user must first enroll in MFA.
    """
    if transaction.status == "PASSWORD_WARN":
        return ["Your Okta password expires soon; change it."]
    if transaction.status == "SUCCESS" or (config.bypass_okta_mfa and transaction.status in _BYPASSABLE_STATUSES):
        return []
    if transaction.status.startswith("MFA_ENROLL"):
        raise InvalidRequest(f"{_FAILED_MESSAGE}: you must complete MFA enrollment to continue")
    raise InvalidCredentials(_FAILED_MESSAGE, known=True)
