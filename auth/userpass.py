"""The ``userpass`` auth method: login with a username and password stored on this server."""

import hashlib
import secrets
from collections.abc import Collection, Mapping, Sequence
from dataclasses import field, replace
from typing import Annotated, Any, override

from .sdk import (
    LOWER_NAME,
    MAX_PASSWORD_BYTES,
    Auth,
    Engine,
    Field,
    InvalidCredentials,
    InvalidRequest,
    IssuedInternal,
    Memo,
    MultipleErrors,
    NotFound,
    PageParams,
    Params,
    PermissionDenied,
    ReadView,
    Request,
    Response,
    StoredRole,
    TokenParams,
    View,
    dataclass,
    delete,
    existing,
    hash_password,
    hash_problem,
    is_compared_with_vault,
    is_same_account,
    later_field,
    list_,
    list_response,
    new_uid,
    read,
    should_rehash,
    token_uid,
    update,
    vault_would_reject,
    verify_password,
)

_INVALID_CREDENTIALS_MESSAGE = "invalid username or password"
_hashes_of_passwords_with_newline: set[str] = set()
"""Only a dev server fills this. Vault keeps the newline as part of such a password, and the stored hash omits it."""


class Username(Params):
    username: Annotated[str, Field("Name of the user; not case-sensitive.", LOWER_NAME)]


class Password(Username):
    password: Annotated[str, Field("Password of the user.", sensitive=True)] = ""


class NewPassword(Password):
    password_hash: Annotated[
        str, Field("bcrypt or Argon2id hash of the password, to import a user from another system.", sensitive=True)
    ] = ""
    must_change_password: Annotated[bool, Field(
        "If true, the UI prompts for a new password at the next login. Other clients are not affected. The next "
        "password change clears the flag."
    )] = False  # fmt: skip


class OwnPassword(Password):
    new_password: Annotated[str, Field("The new password.", sensitive=True)] = ""
    keep_sessions: Annotated[bool, Field("Keep the user's other sessions and their passkeys.")] = False


class UserParams(NewPassword, TokenParams, old=("bound_cidrs", "max_ttl", "policies", "ttl")):
    pass


class PolicyParams(Username, TokenParams, old=("policies",)):
    pass


@dataclass(frozen=True, slots=True)
class User(StoredRole):
    """A stored user: a password hash and token settings. ``must_change`` is ``must_change_password`` in the API.

    ``passkey_binding`` is a random value that the user's passkeys must match (see ``server/identity/passkeys``). If it
    is missing, they no longer replace the password. ``passkey_only`` means that the password is a random
    value that nobody knows. It grants nothing. ``replaced_hash`` is the digest of an imported hash that a login has
    replaced, so that writing the same import again changes nothing.
    """

    hash: str = field(default="", repr=False)
    must_change: bool = later_field(False, ignorable=True)
    passkey_binding: str = later_field("", ignorable=True)
    passkey_only: bool = later_field(False, ignorable=True)
    replaced_hash: str = later_field("", ignorable=True)


class Userpass(Engine):
    """Log in with a username and a password."""

    _user_cache = Memo(lambda key, raw: User.load(raw), 1000)

    @list_("users")
    async def list_users(self, req: Request, p: PageParams) -> dict[str, Any]:
        """List the users."""
        return await list_response(req, "user/", p)

    @read("users/{username}")
    async def read_user(self, req: Request, p: Username) -> dict[str, Any]:
        """Read a user, without the password."""
        user = existing(await self._get_user(req.storage, p.username))
        return user.wire() | _must_change_data(user)

    @update("users/{username}", exists="user_exists", restricts=True)
    async def write_user(self, req: Request, p: UserParams) -> None:
        """Create or update a user. Settings that are omitted keep their values."""
        user = await self._get_user(req.storage, p.username)
        if user is None:
            req.storage.put(f"uid/{p.username}", new_uid(self.clock.time()).encode())
            if self.context.system is not None:
                self.context.system.user_created(req.storage, p.username)
        if user is None or p.password or p.password_hash:
            user = await self._reset_password(req, user or User(), p)
        elif "must_change_password" in p.given:
            user = replace(user, must_change=p.must_change_password)
        self._store_user(req, p, user.changed(p, req.data))

    async def user_exists(self, req: Request, p: UserParams) -> bool:
        return await self._get_user(req.storage, p.username) is not None

    @delete("users/{username}", loses="details", revokes=True)
    async def delete_user(self, req: Request, p: Username) -> Response | None:
        """Delete a user, and revoke their tokens and leases. The caller's own session lasts until it expires."""
        req.storage.delete(f"user/{p.username}")
        req.storage.delete(f"uid/{p.username}")
        system = self.context.system
        warnings = await system.account_deleted(req, p.username) if system is not None else []
        return Response(warnings=warnings) if warnings else None

    @update("users/{username}/password", restricts=True)
    async def write_password(self, req: Request, p: NewPassword) -> None:
        """Change the password of a user."""
        user = await self._require_user(req.storage, p.username)
        self._store_user(req, p, await self._reset_password(req, user, p))

    async def _reset_password(self, req: Request, user: User, p: NewPassword) -> User:
        """Return the user with a password that was set without the current one. This also unbinds the user's passkeys,
        deletes them unless the user has 2FA, and revokes the user's refresh tokens.

        Writing the same password again is not a reset, because configuration tools do that on every run.
        """
        changed = await _with_password(user, p)
        if _digest(changed.hash) == user.replaced_hash:
            changed = replace(changed, hash=user.hash)
        if changed.hash == user.hash:
            return replace(changed, replaced_hash=user.replaced_hash)
        if user.hash and p.password and await _verify_password(p.password, user.hash):
            return changed
        if self.context.system is not None:
            await self.context.system.revoke_refresh_tokens(req, p.username)
        return replace(changed, passkey_binding="")

    @update("users/{username}/change-password", login="username", not_in_vault=True, login_listener=True)
    async def change_password(self, req: Request, p: OwnPassword) -> Response | None:
        """Change your own password. This requires the current password, and a wrong one counts as a failed login.

        Unless keep_sessions is set, the user's other sessions are revoked, and the passkeys of this account are
        deleted. If the user has 2FA, the passkeys remain as second factors, but no longer replace the password.
        """
        user = await self._authenticate(req, p, "the current password is wrong")
        if user.must_change and _strip_newline(p.new_password) == _strip_newline(p.password):
            raise InvalidRequest("the new password must differ from the current one: choose another one")
        user = await _with_password(user, NewPassword(username=p.username, password=p.new_password))
        self._store_user(req, p, user if p.keep_sessions else replace(user, passkey_binding=""))
        if p.keep_sessions or self.context.system is None:
            return None
        warnings = await self.context.system.revoke_other_sessions(req, p.username)
        return Response(warnings=warnings) if warnings else None

    @update("users/{username}/policies", restricts=True)
    async def write_policies(self, req: Request, p: PolicyParams) -> None:
        """Change the policies of a user. To change other token settings here, you also need update on the user."""
        user = await self._require_user(req.storage, p.username)
        changed = user.changed(p, req.data)
        old, new = user.settings.wire(), changed.settings.wire()
        others = [name for name in TokenParams.specs if name != "token_policies" and old[name] != new[name]]
        if others and not req.subrequests().may("update", f"users/{p.username}", req.data):
            path = f"{req.mount_point}users/{p.username}"
            raise PermissionDenied(f"permission denied: changing {', '.join(others)} requires update on {path}")
        self._store_user(req, p, changed)

    @update("login/{username}", auth=False, login="username", login_listener=True)
    async def login(self, req: Request, p: Password) -> Response:
        """Log in with a username and password."""
        user, secret = await self._authenticate(req, p), _encode_password(_strip_newline(p.password))
        if should_rehash(user.hash) and len(secret) <= MAX_PASSWORD_BYTES:
            hashed = await hash_password(secret)
            self._store_user(req, p, replace(user, hash=hashed, replaced_hash=_digest(user.hash)))
        return await _login_response(req, p.username, user)

    async def login_with_passkey(self, req: Request, username: str) -> Response:
        """Log in a user whose passkey the server has verified. Raises InvalidCredentials for a disallowed address."""
        user = await self._require_user(req.storage, username)
        _check_address(req, user, "invalid passkey")
        return await _login_response(req, username, user)

    async def passkey_binding(self, storage: ReadView, username: str) -> str:
        """Return the value that the user's passkeys must match, or "" if there is none."""
        user = await self._get_user(storage, username)
        return "" if user is None else user.passkey_binding

    async def bind_passkeys(self, storage: View, username: str) -> str:
        """Return the value that the user's passkeys must match, after creating it if necessary. Raises NotFound."""
        user = await self._require_user(storage, username)
        if not user.passkey_binding:
            user = replace(user, passkey_binding=secrets.token_urlsafe(16))
            storage.put(f"user/{username}", user.dump())
        return user.passkey_binding

    async def unbind_passkeys(self, storage: View, username: str) -> None:
        """Delete the value that the user's passkeys must match. Raises NotFound."""
        storage.put(f"user/{username}", replace(await self._require_user(storage, username), passkey_binding="").dump())

    async def mark_passkey_only(self, storage: View, username: str) -> None:
        """Record that nobody knows the user's current password. Raises NotFound."""
        storage.put(f"user/{username}", replace(await self._require_user(storage, username), passkey_only=True).dump())

    async def is_passkey_only(self, storage: ReadView, username: str) -> bool:
        user = await self._get_user(storage, username)
        return user is not None and user.passkey_only

    @override
    async def renew_login(self, req: Request, auth: Auth) -> Auth:
        """Return ``auth`` with the user's current TTLs for a token renewal. Raises InvalidRequest if the user was
        deleted or the user's policies have changed.
        """
        user = await self._get_user(req.storage, auth.internal["username"])
        account = self.login_account(IssuedInternal(auth.internal, auth.issue_time))
        if user is None or not await self.has_account(req.storage, account):
            raise InvalidRequest("the user of this token has been deleted; it cannot be renewed")
        return user.settings.renewed(auth)

    def login_account(self, internal: Mapping[str, Any]) -> tuple[str, ...]:
        return internal.get("username", ""), token_uid(internal)

    async def has_user(self, storage: ReadView, username: str) -> bool:
        """Return whether a user exists."""
        return await self._get_user(storage, username) is not None

    async def has_account(self, storage: ReadView, account: tuple[str, ...]) -> bool:
        username, of_token = account
        if not await self.has_user(storage, username):
            return False
        uid = await _uid(storage, username)
        return is_same_account(uid, of_token, if_unknown=not uid)

    async def account_policies(
        self, storage: ReadView, account: tuple[str, ...], issued: Collection[str]
    ) -> Sequence[str] | None:
        """An ``account`` without a UID stands for any user of that name."""
        user = await self._get_user(storage, account[0])
        if user is None:
            return None
        if len(account) > 1 and not is_same_account(await _uid(storage, account[0]), account[1], if_unknown=True):
            return None
        return user.settings.token_policies

    @override
    def adopted_login(self, internal: Mapping[str, Any], meta: Mapping[str, str]) -> Mapping[str, Any]:
        return {"username": meta.get("username", "")}

    async def _get_user(self, storage: ReadView, name: str) -> User | None:
        """Return the stored user ``name``, or None if it does not exist."""
        raw = await storage.get(f"user/{name}")
        return None if raw is None else self._user_cache(f"{self.context.uuid}/{name}", raw)

    async def _authenticate(self, req: Request, p: Password, error_message: str = _INVALID_CREDENTIALS_MESSAGE) -> User:
        """Verify a username, password and client address, and return the user.

        Raises InvalidCredentials with ``error_message`` if any of them is not accepted.
        """
        if not p.password:
            raise InvalidRequest("missing password")
        user = await self._get_user(req.storage, p.username)
        if not await _verify_password(p.password, user.hash if user else "") or user is None:
            raise InvalidCredentials(error_message, known=user is not None)
        if _has_newline(p.password) != (user.hash in _hashes_of_passwords_with_newline):
            vault_would_reject("the password differs from the one that was set in its trailing newline")
        _check_address(req, user, error_message)
        return user

    async def _require_user(self, storage: ReadView, name: str) -> User:
        """Return the user with this name. Raises NotFound if there is none."""
        user = await self._get_user(storage, name)
        if user is None:
            raise NotFound(MultipleErrors("username does not exist").args[0])
        return user

    def _store_user(self, req: Request, p: Username, user: User) -> None:
        req.storage.put(f"user/{p.username}", user.dump())


def _check_address(req: Request, user: User, error_message: str) -> None:
    """Raise InvalidCredentials if the user may not log in from the client's address.

    ``error_message`` must not reveal to a disallowed address that the credentials are correct.
    """
    if not user.settings.allows(req.remote_address):
        raise InvalidCredentials(error_message, known=True, reason=f"the user may not log in from {req.remote_address}")


async def _uid(storage: ReadView, username: str) -> str:
    """Return the uid of a user (see ``account_uids``), or "" for a migrated or older user."""
    return (await storage.get(f"uid/{username}") or b"").decode()


async def _login_response(req: Request, username: str, user: User) -> Response:
    """Build the response to a successful login."""
    auth = user.settings.auth(
        req.remote_address,
        display_name=username,
        meta={"username": username},
        alias_name=username,
        internal={"username": username, "uid": await _uid(req.storage, username)},
    )
    return Response(auth=auth, data=_must_change_data(user) or None)


def _must_change_data(user: User) -> dict[str, Any]:
    """Return the ``must_change_password`` response field if it is set, so that other responses match Vault's."""
    return {"must_change_password": True} if user.must_change else {}


async def _with_password(user: User, p: NewPassword) -> User:
    """Return the user with the hash of the new password and the requested ``must_change`` flag."""
    hashed = await resolve_password_hash(p)
    return replace(user, hash=hashed, must_change=p.must_change_password, passkey_only=False, replaced_hash="")


def _digest(hashed: str) -> str:
    return hashlib.sha256(hashed.encode()).hexdigest()


async def resolve_password_hash(p: NewPassword) -> str:
    """Return the validated ``password_hash``, or a new bcrypt hash of ``password``.

    Raises InvalidRequest unless exactly one of them is given and it is valid.
    """
    if p.password and p.password_hash:
        raise InvalidRequest("only one of password or password_hash may be provided")
    if p.password_hash:
        if problem := hash_problem(hashed := _strip_newline(p.password_hash)):
            raise InvalidRequest(f"password_hash {problem}")
        return hashed
    secret = _encode_password(_strip_newline(p.password))
    if not secret:
        raise InvalidRequest("must provide either password or password_hash")
    if len(secret) > MAX_PASSWORD_BYTES:
        raise InvalidRequest(f"the password has more than {MAX_PASSWORD_BYTES} bytes, which is the limit of bcrypt")
    new_hash = await hash_password(secret)
    if is_compared_with_vault() and _has_newline(p.password):
        _hashes_of_passwords_with_newline.add(new_hash)
    return new_hash


async def _verify_password(password: str, hashed: str) -> bool:
    """Try a password with and without its trailing newline, since a hash from another system or an earlier version may
    include it."""
    candidates = dict.fromkeys((_strip_newline(password), password))
    return await verify_password([_encode_password(candidate) for candidate in candidates], hashed)


def _has_newline(password: str) -> bool:
    return password != _strip_newline(password)


def _strip_newline(password: str) -> str:
    """Remove the trailing newline that a password or hash may have if it was read from a file."""
    return password.removesuffix("\n").removesuffix("\r")


def _encode_password(password: str) -> bytes:
    return password.encode("utf-8", "surrogatepass")
