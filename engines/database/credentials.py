"""Dynamic database credentials: the ``creds`` route, and the renewal and revocation of its leases."""

import logging
from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Any

from ...common.clock import rfc3339
from ...common.errors import InvalidRequest
from ...framework import Intent, Lease, Request, Response, read, recover, renew, revoke
from ...framework.storage import View
from ..failures import notify_on_failure
from ..name_templates import render, shorten_name
from ..stored_roles import RoleName
from .connection_routes import ConnectionRoutes
from .credential_types import check_support, issue_client_certificate, to_database_credential
from .roles import DatabaseRoles, Role
from .servers import Credential, DatabaseServer, HostedServer, PluginRolledBack, Refused

_log = logging.getLogger(__name__)
_TRUNCATED_WARNING = "the username was shortened to {longest} bytes: use truncate in its template"
_OPEN_SESSIONS = (
    "these revoked users may still have open sessions, which the root user or the plugin could not close (close them, "
    "or restart the database)"
)
_REPLICA_SESSIONS = "these revoked users may still have open sessions on a standby (close them there, or restart it)"
_EXPIRATION_MARGIN_SECONDS = 5  # A user expires in the database this long after its lease.


class CredentialRoutes(ConnectionRoutes, DatabaseRoles):
    @read("creds/{name}", writes=True, external=True)
    async def create_user(self, req: Request, p: RoleName) -> Response:
        """Generate database credentials for a role. The user is dropped when its lease expires or is revoked."""
        with notify_on_failure(self.system, ["database/creds-create"], req.path, {"name": p.name}):
            response = await self._create_user(req, p)
        req.notify("database/creds-create", lambda: {"name": p.name})
        return response

    async def _create_user(self, req: Request, p: RoleName) -> Response:
        """Create a database user for the role ``p.name``, and return its credentials with a lease."""
        role = await self._load_latest_role(p.name)
        if role is None:
            raise InvalidRequest(f"unknown role: {p.name}")
        connection, server = await self.connect(role.db_name)
        connection.check_role_allowed(p.name)
        check_support(server, role.credential_type)
        statements = role.creation_statements or server.creation_statements
        if not (statements or server.generates_usernames):
            raise InvalidRequest("empty creation statements")
        now, config = self.clock.time(), role.credential_config
        uses_certificate = role.credential_type == "client_certificate"
        template = config.get("common_name_template") or connection.details.get("username_template")
        fields = {"DisplayName": req.client.display_name if req.client else "", "RoleName": p.name}
        template = str(template or server.username_template)
        full_username = render(template, fields, now)
        username = shorten_name(full_username, server.max_username_bytes)
        internal = {
            "username": username,
            "role": p.name,
            "db_name": role.db_name,
            "revocation_statements": role.revocation_statements,
            "rollback_statements": role.rollback_statements,
            "close_sessions": role.close_sessions,
        }
        # Certificates cannot be extended, so clients get a new user instead.
        lease = Lease("creds", role.default_ttl, role.max_ttl, renewable=not uses_certificate, internal=internal)
        expiration = now + self.system.lease_ttl(lease) + _EXPIRATION_MARGIN_SECONDS
        if uses_certificate:
            credential, data = await issue_client_certificate(config, username, now, expiration)
        else:
            secret = await self.generate_secret(role.credential_type, config, connection)
            credential, data = to_database_credential(role.credential_type, secret), {role.credential_type: secret}
        if server.generates_usernames:
            username = await self._create_plugin_named_user(
                req, server, statements, fields, credential, expiration, internal
            )
            lease.internal = {**internal, "username": username}
            return Response(data={"username": username, **data}, lease=lease)
        async with self.locks(f"creds/{username.lower()}"):
            # Check for an existing user first: if the creation failed, the rollback would drop that user. If the root
            # user may not check, continue only if the template generates random names.
            setting = "common_name_template" if config.get("common_name_template") else "username_template"
            try:
                if await server.exists(username):
                    raise InvalidRequest(f"the user {username!r} already exists: add {{{{random 20}}}} to {setting}")
            except Refused:
                if render(template, fields, now) == full_username:
                    raise InvalidRequest(
                        f"the root user lacks permission to check whether the user {username!r} exists: "
                        f"add {{{{random 20}}}} to {setting}, so that usernames are unique without this check"
                    ) from None
            await req.intend("creds", internal)
            await server.create(statements, username, credential, expiration)
        warnings = [] if username == full_username else [_TRUNCATED_WARNING.format(longest=server.max_username_bytes)]
        return Response(data={"username": username, **data}, lease=lease, warnings=warnings)

    async def _create_plugin_named_user(
        self,
        req: Request,
        server: DatabaseServer,
        statements: Sequence[str],
        fields: Mapping[str, str],
        credential: Credential,
        expiration: float,
        internal: Mapping[str, Any],
    ) -> str:
        """Create a user through a plugin that chooses the username itself, and return the username."""
        # The method of a Python plugin has no such parameter.
        rollback = {"rollback_statements": internal["rollback_statements"]} if isinstance(server, HostedServer) else {}
        async with self.system.intend("unnamed", {name: internal[name] for name in ("db_name", "role")}) as intent:
            try:
                username = await server.create_with_generated_name(
                    statements, fields["DisplayName"], fields["RoleName"], credential, expiration, **rollback
                )
            except PluginRolledBack:
                await self.system.transact(_no_op, settles=intent)
                raise
            await req.intend("creds", {**internal, "username": username})
            await self.system.transact(_no_op, settles=intent)
        return username

    @recover("unnamed")
    async def warn_about_orphaned_user(self, req: Request, intent: Intent) -> None:
        """Log a warning that an interrupted request may have left a user whose name and password are both unknown."""
        _log.warning(
            "the database %s may have an orphaned user of the role %s, created at %s: the plugin did not "
            "respond",
            intent.details["db_name"], intent.details["role"], rfc3339(intent.time),
        )  # fmt: skip

    @renew("creds", external=True)
    async def extend_user(self, req: Request, lease: Lease, increment: int) -> Lease:
        """Extend the user's validity in the database together with the lease."""
        role = await self.system.transact(lambda view: self.role_to_renew(view, lease.internal["role"]))
        connection, server = await self.connect(lease.internal["db_name"])
        connection.check_role_allowed(lease.internal["role"])
        lease = replace(lease, ttl=role.default_ttl, max_ttl=role.max_ttl)
        end = self.clock.time() + self.system.lease_ttl(lease, increment) + _EXPIRATION_MARGIN_SECONDS
        await server.extend(role.renew_statements, lease.internal["username"], end)
        return lease

    @revoke("creds", external=True)
    async def remove_user(self, req: Request, lease: Lease) -> None:
        """Drop the database user of a lease."""
        statements = await self._removal_statements(lease.internal)
        requires_closing = lease.is_holder_revoked or statements.get("close_sessions")
        if not (lease.is_revoked or requires_closing):  # A connection pool may still use the sessions.
            await self._drop_user(req, lease.internal, statements["revocation_statements"])
            return
        _, server = await self.connect(lease.internal["db_name"])
        is_closed = await server.drop_and_disconnect(statements["revocation_statements"], lease.internal["username"])
        # Applications revoke their leases whenever they stop. If the plugin can never confirm that the sessions are
        # closed, each of those revocations would raise a problem that nobody can fix.
        if not is_closed and (requires_closing or server.confirms_disconnection):
            await server.report_leftover(_OPEN_SESSIONS, lease.internal["username"])
        if lease.is_holder_revoked and await server.has_replicas():
            await server.report_leftover(_REPLICA_SESSIONS, lease.internal["username"])

    @recover("creds")
    async def roll_back_creation(self, req: Request, intent: Intent) -> None:
        """Drop the user that a failed request may have created."""
        statements = await self._removal_statements(intent.details)
        await self._drop_user(
            req, intent.details, statements["rollback_statements"] or statements["revocation_statements"]
        )

    async def _removal_statements(self, details: Mapping[str, Any]) -> Mapping[str, Any]:
        """Return the revocation and rollback statements, and ``close_sessions``, for the user of a lease or intent.

        The role's current statements are preferred, so that incorrect ones can be fixed. Those in ``details`` are used
        if the role was deleted or now refers to another connection.
        """
        role = await self._load_latest_role(details["role"])
        if role is None or role.db_name != details["db_name"]:
            return details
        return {
            name: getattr(role, name) for name in ("revocation_statements", "rollback_statements", "close_sessions")
        }

    async def _load_latest_role(self, name: str) -> Role | None:
        """Load a role outside the request's transaction, for the same reason as in ``connect``."""
        return await self.system.transact(lambda view: self.role(view, name))

    async def _drop_user(self, req: Request, details: Mapping[str, Any], statements: Sequence[str]) -> None:
        """Drop the user that ``details`` names, by running ``statements`` on its connection."""
        _, server = await self.connect(details["db_name"])
        await server.drop(statements, details["username"])


async def _no_op(view: View) -> None:
    """Do nothing. This is the body of a transaction that only settles an intent."""
