"""Login with a username and password that are verified by the LDAP directory."""

import logging
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, Annotated, Any, override

from ...common.errors import InvalidCredentials, InvalidRequest, PermissionDenied, ServiceFailed
from ...framework import Auth, Context, Field, Params, Request, Response, update
from ...framework.clients.ldap.threads import DirectoryThreads
from ...framework.messages import PROFILE_OPTION
from ...framework.storage import ReadView
from ...framework.vault_types import line_end_problem
from ...framework.wire import LINE, name_wire
from ..members import is_safe_to_forward, normalize_username
from .config import Config
from .members import Members

if TYPE_CHECKING:
    from .directory import Directory, User

_log = logging.getLogger(__name__)
_BIND_FAILED_MESSAGE = "ldap operation failed: failed to bind as user"


class LoginParams(Params):
    username: Annotated[str, Field("Name of the user.", name_wire(normalize_username, ignores_case=True))]
    password: Annotated[str, Field("Password of the user.", LINE, sensitive=True, vault_check=line_end_problem)] = ""


class LoginRoutes(Members):
    """The LDAP login endpoint and token renewal."""

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self._threads = DirectoryThreads()

    @update("login/{username:some}", auth=False, login="username", login_listener=True)
    async def login(self, req: Request, p: LoginParams) -> Response:
        """Log in with an LDAP username and password."""
        if not p.password:
            raise InvalidRequest("password cannot be of zero length when passwordless binds are being denied")
        config = await self.config(req.storage)
        if config is None:
            raise InvalidRequest("ldap backend not configured")
        if not config.settings.allows(req.remote_address):
            raise PermissionDenied
        user = await req.once(lambda: self._authenticate(config, p.username, p.password))
        name = config.stored_name(p.username)
        policies, groups = await self.resolve_policies_and_groups(req.storage, name, user.groups)
        auth = config.settings.auth(
            req.remote_address,
            display_name=name,
            meta={"username": name},
            alias_name=name if config.username_as_alias else user.alias,
            alias_meta={"name": name},
            internal={"username": p.username, "password": p.password},
        )
        auth.profile_name, auth.profile_email = name, user.email
        return Response(data={}, auth=replace(auth, policies=[*auth.policies, *policies], group_aliases=groups))

    @override
    async def renew_login(self, req: Request, auth: Auth) -> Auth:
        """Renew a token by authenticating again with the stored password.

        Renewal fails if the account was deleted, or if its password or policies have changed.
        """
        config = await self.config(req.storage)
        if config is None:
            raise InvalidRequest("ldap backend not configured")
        username = auth.internal["username"]
        user = await req.once(lambda: self._authenticate(config, username, auth.internal["password"]))
        policies, groups = await self.resolve_policies_and_groups(req.storage, username, user.groups)
        return replace(config.settings.renewed(auth, policies), group_aliases=groups)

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

    @override
    async def cleanup(self) -> None:
        self._threads.close()

    async def _authenticate(self, config: Config, username: str, password: str) -> User:
        """Verify a password. Raises InvalidCredentials if it is wrong, and ServiceFailed if the directory is
        unreachable.
        """
        if not is_safe_to_forward(username, password):
            raise InvalidCredentials(_BIND_FAILED_MESSAGE, known=False)
        from .directory import CredentialsRejected

        with_email = self.context.options.get(PROFILE_OPTION) == "true"
        try:
            return await self.run_ldap(config, lambda each: each.log_in(username, password, with_email=with_email))
        except CredentialsRejected as error:
            raise InvalidCredentials(_BIND_FAILED_MESSAGE, known=error.known) from None

    async def run_ldap[T](self, config: Config, work: Callable[[Directory], T]) -> T:
        """Run ``work`` with a directory connection in a thread, within the configured timeouts.

        Raises ServiceFailed if the directory fails. The cause is logged but not returned to the client.
        """
        from ...framework.clients.ldap.connection import DirectoryError, Rejected
        from .directory import Directory

        try:
            return await self._threads.run(Directory(config.effective_at(self.clock.time())), work)
        except (DirectoryError, TimeoutError) as error:
            _log.warning("%s: %s", self.context.mount_point, str(error) or "the directory did not respond in time")
            cause = "does not work with the configuration" if isinstance(error, Rejected) else "cannot be reached"
            raise ServiceFailed(
                f"ldap operation failed: the directory {cause}; see the server log for details", temporary=True
            ) from None
