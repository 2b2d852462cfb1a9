"""``identity/passkey``: the configuration of passkeys, and the passwordless login."""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Iterable, Mapping
from dataclasses import field
from typing import Annotated, Any, Final

from ....common.errors import InvalidRequest, existing
from ....framework import Field, NoParams, Params, Request, Response, delete, read, update
from ....framework.formats.public_suffixes import registrable_domain
from ....framework.wire import MAP
from ...access.requests.privileged import root_view
from ...access.requests.request import CoreRequest, LogicalRequest, ParentRequest
from ...mounts.route_groups import RouteGroup
from ..accounts import Account, Accounts
from ..store.passkey_records import CONFIG_NAME, RelyingParty
from ..store.store import IdentityStore
from .ceremonies import Ceremonies, PasskeyRejected, parse_assertion
from .origins import ascii_host, is_in_domain, parse_origin, with_public_address

_log = logging.getLogger("caveau.server.identity")
_LOGIN_PURPOSE: Final = "login"
_MAX_ORIGINS: Final = 20


class ConfigParams(Params):
    origins: Annotated[
        tuple[str, ...],
        Field(
            "Addresses at which users open the web UI, such as https://vault.example.com. "
            "If empty, passkeys follow the server's public address."
        ),
    ] = ()
    rp_id: Annotated[str, Field(
        "Relying party ID: the host name of every origin, or a parent domain that is not a public suffix such as "
        "home.arpa. Changing it invalidates all passkeys. "
        "Defaults to the current value, or else to the host name of the first origin."
    )] = ""  # fmt: skip


class LoginParams(Params):
    credential: Annotated[
        Mapping[str, Any], Field("The result of navigator.credentials.get, as JSON.", MAP, sensitive=True)
    ] = field(default_factory=dict)


class PasskeyLoginRoutes(RouteGroup):
    identity: IdentityStore
    accounts: Accounts
    ceremonies: Ceremonies
    public_url: Callable[[], str]
    handle_subrequest: Callable[[LogicalRequest], Awaitable[Response]]

    @read("passkey/config", not_in_vault=True)
    async def read_passkey_config(self, req: CoreRequest, p: NoParams) -> dict[str, Any]:
        """Read the passkey configuration of this namespace."""
        party = existing(await self.identity.passkeys.config.get(self.identity.view(req), CONFIG_NAME))
        return {"origins": party.origins, "rp_id": (with_public_address(party, self.public_url()) or party).rp_id}

    @update("passkey/config", not_in_vault=True)
    async def write_passkey_config(self, req: CoreRequest, p: ConfigParams) -> Response | None:
        """Turn on passkeys in this namespace, and in its descendants that have no configuration of their own.

        A passkey works only in the namespace in which it was added. Behind a reverse proxy, the origins are those of
        the proxy. Authenticators of any manufacturer are accepted, with ES256, EdDSA or RS256.
        """
        stored, public_url = await self.ceremonies.find_configuration(req), self.public_url()
        old = stored and with_public_address(stored, public_url)
        explicit = stored.origins if stored is not None and "origins" not in p.given else p.origins
        origins = explicit or ((public_url,) if public_url else ())
        if not 0 < len(origins) <= _MAX_ORIGINS:
            raise InvalidRequest(
                f"origins must have 1 to {_MAX_ORIGINS} addresses, such as https://vault.example.com, "
                "or be empty on a server with a public address (sys/config/address)"
            )
        hosts = dict(map(parse_origin, origins))
        rp_id = ascii_host(p.rp_id.strip()) if p.rp_id else old.rp_id if old else next(iter(hosts.values()))
        for origin, host in hosts.items():
            if not is_in_domain(host, rp_id):
                raise InvalidRequest(
                    f"{origin} is not in the domain {rp_id}; set rp_id (the WebAuthn relying party ID) to a domain"
                    " that every address in the origins parameter belongs to"
                )
        await asyncio.to_thread(_check_registrable, rp_id, hosts.values())
        party = RelyingParty(rp_id, tuple(hosts) if explicit else ())
        self.identity.passkeys.config.put(self.identity.view(req), CONFIG_NAME, party)
        if old is not None and old.rp_id != rp_id:
            return Response(warnings=[f"The passkeys that were created for {old.rp_id} no longer work."])
        return None

    @delete("passkey/config", loses="nothing", not_in_vault=True)
    async def delete_passkey_config(self, req: CoreRequest, p: NoParams) -> None:
        """Delete the passkey configuration of this namespace. Users' passkeys are kept.

        They work again when the configuration is restored. Until then, users whose only second factor is a passkey need
        a recovery code.
        """
        self.identity.passkeys.config.delete(self.identity.view(req), CONFIG_NAME)

    @read("passkey/status", auth=False, not_in_vault=True, login_listener=True)
    async def read_passkey_status(self, req: CoreRequest, p: NoParams) -> dict[str, Any]:
        """Read whether passkeys are turned on, and at which origins they work."""
        party = await self.ceremonies.find_relying_party(req)
        return {"enabled": party is not None, "origins": party.origins if party else ()}

    @update("passkey/challenge", auth=False, writes=False, node="active", not_in_vault=True, login_listener=True)
    async def create_passkey_challenge(self, req: CoreRequest, p: NoParams) -> dict[str, Any]:
        """Start a passwordless login. Returns the options for navigator.credentials.get, and stores nothing.

        A challenge works once, within five minutes, and only until the active node restarts or changes.
        """
        return await self.ceremonies.request_options(req, _LOGIN_PURPOSE)

    @update("passkey/login", auth=False, not_in_vault=True, login_listener=True)
    async def login_with_passkey(self, req: CoreRequest, p: LoginParams) -> Response:
        """Log in to a userpass account with a passkey instead of the password.

        The token and all restrictions are those of a login with the password.

        The login satisfies self-service 2FA and the enforcements that list passkey, but no others. It is audited under
        this path and under the account's login path.
        """
        try:
            account = await self._authenticate(req, p.credential)
        except PasskeyRejected as error:
            _log.info("a passkey login was denied: %s", error)
            raise InvalidRequest("invalid passkey") from None
        return await self._log_in(req, account)

    async def _authenticate(self, req: CoreRequest, credential: Mapping[str, Any]) -> Account:
        """Return the account to which a signed login challenge gives access. Raises PasskeyRejected."""
        assertion = await parse_assertion(credential)
        entity_id = assertion.entity_id
        profile = await self.identity.profile(self.identity.view(req), entity_id) if entity_id else None
        if profile is None:
            raise PasskeyRejected("the passkey's entity does not exist in this namespace")
        verified = await self.ceremonies.authenticate(req, profile, assertion, _LOGIN_PURPOSE)
        if not verified.user_verified:
            raise PasskeyRejected("the authenticator did not verify the user")
        account = await self.accounts.bound_account(req, profile, verified.passkey)
        if account is None:
            raise PasskeyRejected(
                "the passkey is registered only as a second factor, or its account was deleted or reset"
            )
        return account

    async def _log_in(self, req: CoreRequest, account: Account) -> Response:
        """Send the account's ordinary login request through the pipeline, with a handler that needs no password.

        The pipeline applies the mount's quotas, user lockout, the entity's state and login MFA, and audits the login
        under the account's path. The token gets that path too, so it is renewed and revoked like the account's other
        tokens.
        """

        async def handler(login_req: Request, p: Any) -> Response:
            return await account.engine.login_with_passkey(login_req, account.username)

        parent = req.logical_request
        login = LogicalRequest(
            f"{parent.id}-1",
            "update",
            f"{account.mount.point}login/{account.username}",
            # These identify the browser. X-Vault-MFA is omitted, because further factors go to sys/mfa/validate.
            headers={name: parent.headers.get(name, "") for name in ("Cookie", "User-Agent")},
            remote_address=parent.remote_address,
            peer=parent.peer,
            namespace=parent.namespace,
            login_listener=parent.login_listener,
            parent=ParentRequest(root_view(req), req.after_commit, handler, passkey_verified=True),
        )
        return await self.handle_subrequest(login)


def _check_registrable(rp_id: str, hosts: Iterable[str]) -> None:
    """Raise InvalidRequest if ``rp_id`` is a parent domain that browsers do not let one of the hosts claim."""
    for host in hosts:
        if host != rp_id and not f".{rp_id}".endswith(f".{registrable_domain(host) or host}"):
            raise InvalidRequest(
                f"browsers do not let {host} create passkeys for {rp_id}, because of a public suffix; set rp_id to"
                f" {host}, or give all servers names in a domain of your own, such as node1.vault.{rp_id}"
            )
