"""``creds``, ``verify`` and ``lookup``: one-time passwords (OTPs), which SSH hosts verify with this server."""

import ipaddress
import uuid
from collections.abc import Mapping, Sequence
from dataclasses import field
from hashlib import sha256
from typing import Annotated, Any, override

import orjson

from ...common.errors import InvalidRequest, NotFound
from ...common.formats.cidr import address_in
from ...framework import Context, Lease, Request, Response, View, delete, read, revoke, update
from ...framework.params import Field, NoParams, Params
from ...framework.toolkit.limits import min_limit
from .role_fields import OTP, RoleFields, split_names
from .roles import RoleName
from .store import OLD_SALT, PASSWORDS, ROLES, ZERO_ADDRESS, Store


class AddressParams(Params):
    ip: Annotated[str, Field("IP address of the remote host.", form_required=True)] = ""


class PasswordParams(AddressParams, RoleName):
    username: Annotated[str, Field("Username on the remote host. Defaults to the role's default_user.")] = ""


class VerifyParams(Params):
    otp: Annotated[str, Field("The one-time password.", sensitive=True)] = ""


class ZeroAddressParams(Params):
    roles: Annotated[list[str], Field("Names of roles.")] = field(default_factory=list)


class PasswordRoutes(Store):
    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self._old_salt = ""

    @override
    async def setup(self, storage: View) -> None:
        self._old_salt = (await storage.get(OLD_SALT) or b"").decode()

    @override
    def adopted_lease(self, secret_type: str, internal: Mapping[str, Any]) -> tuple[str, Mapping[str, Any]] | None:
        """Convert the type and internal data of a Vault OTP lease during migration. Returns None for other types."""
        if secret_type != "secret_otp_type":
            return None
        return OTP, {"name": _otp_storage_key(self._old_salt + internal["otp"])}

    @update("creds/{role:account}")
    async def create_password(self, req: Request, p: PasswordParams) -> Response:
        """Create a one-time password for a user on a machine."""
        role = await self.role(req.storage, p.role)
        if role is None:
            raise InvalidRequest(f'Role "{p.role}" not found')
        address = _normalize_address(p.ip)
        if role.key_type != OTP:
            raise InvalidRequest(f"role {p.role} issues certificates, not one-time passwords; use sign/{p.role}")
        username = p.username or role.default_user
        if (
            username != role.default_user
            and role.allowed_users != "*"
            and username not in split_names(role.allowed_users)
        ):
            raise InvalidRequest("Username is not present is allowed users list")
        if not _is_address_allowed(role, address, anywhere=p.role in await self.zero_address_roles(req.storage)):
            raise InvalidRequest("Error validating IP: IP does not belong to role")
        password = str(uuid.uuid4())
        name = _otp_storage_key(password)
        req.storage.put(name, orjson.dumps({"ip": address, "username": username, "role_name": p.role}))
        # Vault ignores the role's TTLs, so these never extend the mount's default.
        ttl = min_limit(role.ttl, role.max_ttl, self.system.default_ttl())
        return Response(
            data={"ip": address, "key": password, "key_type": OTP, "port": role.port, "username": username},
            lease=Lease(OTP, ttl, renewable=False, internal={"name": name}),
        )

    @revoke(OTP)
    async def remove_password(self, req: Request, lease: Lease) -> None:
        """Invalidate the one-time password of a revoked lease, if it has not been used yet."""
        req.storage.delete(lease.internal["name"])

    @update("verify", auth=False)
    async def verify_password(self, req: Request, p: VerifyParams) -> dict[str, Any]:
        """Verify and consume a one-time password. SSH hosts call this when a user logs in."""
        if p.otp == "verify-echo-request":  # vault-ssh-helper sends this to test its configuration.
            return {"message": "verify-echo-response"}
        name = _otp_storage_key(p.otp)
        raw = await req.storage.get(name)
        if raw is None and self._old_salt:
            name = _otp_storage_key(self._old_salt + p.otp)
            raw = await req.storage.get(name)
        if raw is None:
            raise InvalidRequest("OTP not found")
        req.storage.delete(name)
        entry: dict[str, Any] = orjson.loads(raw)
        return entry

    @update("lookup", writes=False)
    async def find_roles(self, req: Request, p: AddressParams) -> dict[str, Sequence[str]]:
        """List the roles that issue one-time passwords for a machine."""
        address, zero_address_roles = _normalize_address(p.ip), await self.zero_address_roles(req.storage)
        matching_roles = []
        for name in await req.storage.list(ROLES):
            role = await self.role(req.storage, name)
            if (
                role
                and role.key_type == OTP
                and _is_address_allowed(role, address, anywhere=name in zero_address_roles)
            ):
                matching_roles.append(name)
        return {"roles": matching_roles}

    @read("config/zeroaddress")
    async def read_zero_address(self, req: Request, p: NoParams) -> dict[str, Sequence[str]]:
        """List the roles that may issue one-time passwords for any IP address."""
        if await req.storage.get(ZERO_ADDRESS) is None:
            raise NotFound
        return {"roles": await self.zero_address_roles(req.storage)}

    @update("config/zeroaddress")
    async def write_zero_address(self, req: Request, p: ZeroAddressParams) -> None:
        """Set the roles that may issue one-time passwords for any IP address outside their exclude_cidr_list."""
        if not p.roles:
            raise InvalidRequest("Missing roles")
        for name in p.roles:
            if await self.role(req.storage, name) is None:
                raise InvalidRequest(f'Role "{name}" does not exist')
        req.storage.put(ZERO_ADDRESS, orjson.dumps(p.roles))

    @delete("config/zeroaddress")
    async def delete_zero_address(self, req: Request, p: NoParams) -> None:
        """Limit all roles to their cidr_list again."""
        req.storage.delete(ZERO_ADDRESS)

    @delete("tidy/dynamic-keys")
    async def tidy_dynamic_keys(self, req: Request, p: NoParams) -> dict[str, str]:
        """Do nothing. This exists for clients of old Vault versions, whose dynamic keys this server does not issue."""
        return {"message": "Removed 0 of 0 host keys."}


def _normalize_address(text: str) -> str:
    """Return the canonical form of an IP address, with IPv4-mapped addresses as IPv4. Raises InvalidRequest."""
    if not text:
        raise InvalidRequest("Missing ip")
    try:
        address = ipaddress.ip_address(text)
    except ValueError:
        raise InvalidRequest(f'Invalid IP "{text[:64]}"') from None
    return str((isinstance(address, ipaddress.IPv6Address) and address.ipv4_mapped) or address)


def _is_address_allowed(role: RoleFields, address: str, *, anywhere: bool) -> bool:
    """Return whether the role's CIDR lists allow ``address``. With ``anywhere``, only the exclusions apply."""
    if address_in(address, split_names(role.exclude_cidr_list)):
        return False
    return anywhere or address_in(address, split_names(role.cidr_list))


def _otp_storage_key(password: str) -> str:
    """Return the storage key of an OTP. It uses a hash of the password, because storage keys are not encrypted."""
    return PASSWORDS + sha256(password.encode()).hexdigest()
