"""Ends the access of a PostgreSQL user, and drops the user unless it owns something.

Objects never get another owner, because views and SECURITY DEFINER functions run with their owner's privileges. The
user may be hostile: it can hold locks, create objects in other databases, and choose the names of its objects.
"""

import asyncio
import contextlib
import logging
from collections.abc import Awaitable, Callable, Sequence

from ....common.errors import InvalidRequest
from ....common.records import record_class
from . import DatabaseFailed, Refused
from .statements import fill_placeholders, sql_quote

_log = logging.getLogger(__name__)

_LIMIT_LOCK_WAIT = "SET LOCAL lock_timeout = '2s'"
_LIMIT_DURATION = "SET LOCAL statement_timeout = '2s'; SET LOCAL lock_timeout = '3s'"
"""For the operator's statements, in which ``EXCEPTION WHEN OTHERS`` would hide the error of a lock timeout. That
one remains for statements that set their own ``statement_timeout``.
"""
_LOCKOUT_ATTEMPTS = 5
_EXIT_POLLS, _EXIT_POLL_SECONDS = 100, 0.1

SAFE_SEARCH_PATH = "SET LOCAL search_path = pg_catalog, pg_temp"
"""Without this, PostgreSQL prefers a user's function to a built-in one if its argument types match better."""

_TARGET = """
WITH target AS (
    SELECT *, current_setting('server_version_num')::int >= 160000 AS has_membership_options,
        (SELECT oid FROM pg_database WHERE datname = current_database()) AS database_id
    FROM pg_roles WHERE rolname = '{{name}}'
), dependencies AS (
    SELECT * FROM target JOIN pg_shdepend ON refclassid = 'pg_authid'::regclass AND refobjid = target.oid
), memberships AS (
    SELECT roleid, format('REVOKE %s FROM %I %s CASCADE', roleid::regrole, rolname,
        CASE WHEN has_membership_options THEN 'GRANTED BY ' || grantor::regrole::text END) AS revocation
    FROM target JOIN pg_auth_members ON member = target.oid
)"""
"""Precedes each of the queries below, most of which return statements."""

_SESSIONS = "SELECT pid FROM target JOIN pg_stat_activity ON usesysid = target.oid"
_RESTRICTIVE_POLICY = """
SELECT polrelid FROM target, pg_policy, unnest(polroles) AS subject
WHERE NOT polpermissive AND subject <> 0 AND pg_has_role(target.oid, subject, 'MEMBER') AND (
    has_any_column_privilege('public', polrelid, 'SELECT, INSERT, UPDATE')
    OR has_table_privilege('public', polrelid, 'DELETE')
    OR EXISTS (SELECT FROM dependencies WHERE dbid = database_id AND objid = polrelid)
) LIMIT 1"""
"""Finds a table that the user can use without its groups, and on which one of them is restricted."""
_OWNED_OBJECT = """
SELECT objid FROM dependencies
WHERE deptype = 'o'
    AND NOT (dbid = database_id AND classid IN ('pg_default_acl'::regclass, 'pg_user_mapping'::regclass))
LIMIT 1"""
_REVOKE_MEMBERSHIPS_AND_ATTRIBUTES = """
SELECT revocation FROM memberships
UNION ALL
SELECT format('ALTER ROLE %I NO%s', rolname, attribute) FROM target, LATERAL (VALUES
    ('SUPERUSER', rolsuper), ('CREATEROLE', rolcreaterole), ('CREATEDB', rolcreatedb),
    ('REPLICATION', rolreplication), ('BYPASSRLS', rolbypassrls)
) AS attributes (attribute, is_set) WHERE is_set"""
_REVOKE_PRIVILEGES = """
SELECT format('REVOKE ALL ON %s %s FROM %I CASCADE', kind,
    CASE kind WHEN 'PARAMETER' THEN quote_ident(identity) ELSE identity END, rolname)
FROM (SELECT * FROM dependencies WHERE deptype = 'a' AND dbid IN (0, database_id) OFFSET 0) AS grants JOIN (VALUES
    ('pg_class', 'TABLE'), ('pg_namespace', 'SCHEMA'), ('pg_proc', 'ROUTINE'), ('pg_type', 'TYPE'),
    ('pg_database', 'DATABASE'), ('pg_tablespace', 'TABLESPACE'), ('pg_language', 'LANGUAGE'),
    ('pg_largeobject', 'LARGE OBJECT'), ('pg_foreign_server', 'FOREIGN SERVER'),
    ('pg_foreign_data_wrapper', 'FOREIGN DATA WRAPPER'), ('pg_parameter_acl', 'PARAMETER')
) AS kinds (catalog, kind) ON catalog = classid::regclass::text, pg_identify_object(classid, objid, 0)
WHERE identity IS NOT NULL
UNION
SELECT format('ALTER DEFAULT PRIVILEGES FOR ROLE %s %s REVOKE ALL ON %s FROM %I', defaclrole::regrole,
    'IN SCHEMA ' || nullif(defaclnamespace, 0)::regnamespace::text, kind, rolname)
FROM dependencies JOIN pg_default_acl ON classid = 'pg_default_acl'::regclass AND objid = pg_default_acl.oid
JOIN (VALUES
    ('r', 'TABLES'), ('S', 'SEQUENCES'), ('f', 'FUNCTIONS'), ('T', 'TYPES'), ('n', 'SCHEMAS'), ('L', 'LARGE OBJECTS')
) AS kinds (code, kind) ON code = defaclobjtype::text
WHERE deptype = 'a' AND dbid = database_id
ORDER BY 1"""
"""``OFFSET 0`` makes PostgreSQL discard the objects of other databases before it looks up names. The fixed order avoids
deadlocks between concurrent revocations.
"""
_ACT_AS_USER = """
SELECT statement FROM target, LATERAL (
    SELECT 1, revocation FROM memberships WHERE pg_has_role(roleid, current_user, 'MEMBER')
    UNION ALL
    SELECT 2, format('GRANT %I TO CURRENT_USER %s', rolname,
        CASE WHEN has_membership_options THEN 'WITH INHERIT TRUE' END)
    UNION ALL
    SELECT 3, 'ALTER ROLE CURRENT_USER INHERIT' FROM pg_roles AS root
    WHERE root.rolname = current_user AND NOT root.rolinherit AND NOT has_membership_options
) AS steps (step, statement) WHERE NOT pg_has_role(target.oid, 'USAGE') ORDER BY step"""
"""Gives the root user the privileges of the user, which it needs to close sessions and for DROP OWNED. Memberships
cannot be circular, so the user first leaves the groups that lead to the root user.
"""
_INHERIT, _NO_INHERIT = "ALTER ROLE CURRENT_USER INHERIT", "ALTER ROLE CURRENT_USER NOINHERIT"
_TERMINATE = "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = '{{name}}'"


class LockTimeout(DatabaseFailed):
    """The statements had no effect because they timed out, usually while another transaction held a lock."""


def limits_lock_wait(first_statement: str) -> bool:
    """Return whether a transaction is a step of a revocation that soon raises LockTimeout instead of waiting."""
    return first_statement.startswith((_LIMIT_LOCK_WAIT, _LIMIT_DURATION))


@record_class(frozen=True, slots=True)
class Revocation:
    """``execute`` runs SQL statements in one transaction, and serializes conflicting calls with the same lock key.
    ``query`` returns the first column of a query that it runs with ``SAFE_SEARCH_PATH``. Neither fills in placeholders,
    which the name of an object could contain.
    """

    username: str
    execute: Callable[[Sequence[str], tuple[str, ...]], Awaitable[None]]
    query: Callable[[str], Awaitable[list[str]]]

    async def run_default(self) -> bool:
        """Drop the user. If it owns something, leave it without login, sessions and grants, and return False."""
        drop = f"DROP ROLE {self._role}"
        is_restricted = False
        with contextlib.suppress(Refused):  # The catalog of policies can be hidden from the root user.
            is_restricted = bool(await self._select(_RESTRICTIVE_POLICY))
        if is_restricted:  # Without its groups, an open session would see more rows than before.
            await self.lock_out()
        with contextlib.suppress(DatabaseFailed):  # An error that the steps below do not resolve occurs there again.
            await self._commit(self._disable_login)
            await self._commit(*await self._select(_REVOKE_PRIVILEGES), drop)
            return True
        try:
            await self.lock_out()
        except DatabaseFailed:
            await self._revoke_grants()
            raise
        is_complete = await self._revoke_grants()
        if await self._select(_OWNED_OBJECT):
            _log.warning(
                "the PostgreSQL user %r owns objects, so it was disabled instead of dropped%s",
                self.username, "" if is_complete else "; it still has grants that the root user cannot revoke",
            )  # fmt: skip
            return False
        # DROP OWNED deletes no data, because the user owns none and has no session in which to create any. It removes
        # the user's default privileges, user mappings and row security policies.
        preparation = await self._select(_ACT_AS_USER)
        restoration = [_NO_INHERIT] if _INHERIT in preparation else []
        await self._commit(*preparation, f"DROP OWNED BY {self._role}", drop, *restoration, wait=True)
        return True

    async def run_custom(self, run: Callable[[Sequence[str]], Awaitable[None]], statements: Sequence[str]) -> None:
        """Call ``run`` with the operator's statements, and lock the user out if they fail or have to wait.

        They come first, because statements that succeed may leave the login enabled on purpose.
        """
        try:
            await run([_LIMIT_DURATION, *statements])
        except (DatabaseFailed, InvalidRequest) as error:
            try:
                await self.lock_out()
            except DatabaseFailed as lockout_error:
                _log.warning("failed to disable the PostgreSQL user %r: %s", self.username, lockout_error)
            if not isinstance(error, LockTimeout):
                raise
            await run(statements)

    async def lock_out(self) -> None:
        """Disable the user's login, and close its sessions."""
        termination: list[str] = []
        for attempts_left in reversed(range(_LOCKOUT_ATTEMPTS)):
            try:
                await self._commit(*termination, self._disable_login)
                break
            except DatabaseFailed as error:
                if not attempts_left or isinstance(error, Refused):
                    raise
                # Any user can lock its own role, by changing its password in a transaction that it leaves open. Its
                # sessions are closed in the same message as the next attempt, so that it has no time to reconnect.
                termination = await self._termination_statements()
        for _ in range(_EXIT_POLLS):
            if not await self._select(_SESSIONS):
                return
            await self._commit(*await self._termination_statements())
            await asyncio.sleep(_EXIT_POLL_SECONDS)
        raise DatabaseFailed(f"the PostgreSQL user {self.username!r} is disabled, but its sessions have not closed yet")

    async def _termination_statements(self) -> list[str]:
        """Return statements that close the user's sessions, and roll back the privileges that this requires."""
        terminate = fill_placeholders(_TERMINATE, {"name": self.username})
        preparation = await self._select(_ACT_AS_USER)
        return ["SAVEPOINT unprivileged", SAFE_SEARCH_PATH, *preparation, terminate, "ROLLBACK TO unprivileged"]

    async def _revoke_grants(self) -> bool:
        """Revoke what the root user may revoke in this database, and return whether that was everything."""
        is_complete = True
        for query in (_REVOKE_MEMBERSHIPS_AND_ATTRIBUTES, _REVOKE_PRIVILEGES):
            if statements := await self._select(query):
                await self._execute_permitted(statements)
                is_complete = is_complete and not await self._select(query)
        return is_complete

    async def _execute_permitted(self, statements: Sequence[str]) -> None:
        """Run statements in as few transactions as possible, and skip those that PostgreSQL rejects."""
        try:
            await self._commit(*statements, wait=True)
        except Refused:
            if middle := len(statements) // 2:
                await self._execute_permitted(statements[:middle])
                await self._execute_permitted(statements[middle:])

    async def _commit(self, *statements: str, wait: bool = False) -> None:
        """Run statements in one transaction. Unless ``wait`` is set, a lock soon raises LockTimeout."""
        preamble = () if wait else (_LIMIT_LOCK_WAIT,)
        # The preamble is also the lock key, so that no lockout queues behind the cleanup of another user.
        await self.execute(["; ".join([*preamble, *statements])], preamble)

    async def _select(self, query: str) -> list[str]:
        return await self.query(f"{fill_placeholders(_TARGET, {'name': self.username})} {query}")

    @property
    def _role(self) -> str:
        return sql_quote(self.username, '"')

    @property
    def _disable_login(self) -> str:
        return f"ALTER ROLE {self._role} NOLOGIN"
