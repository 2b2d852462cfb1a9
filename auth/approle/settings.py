"""Endpoints for individual role settings, such as ``role/<name>/token-ttl``.

They are generated from the ``_SETTINGS`` table, since all are read, written and deleted in the same way. Deleting a
setting restores its default.
"""

from collections.abc import Callable
from dataclasses import fields, replace
from typing import Any

from ...common.errors import InvalidRequest, MultipleErrors, UnsupportedPath, existing
from ...common.records import record_class
from ...framework import Request, Response, delete, read, update
from ...framework.leniency import vault_would_reject
from ...framework.token_params import TokenSettings
from .roles import Role, RoleIdParams, RoleName, RoleParams, Roles, check_id

_BOUND_CIDR_LIST_WARNING = (
    'The "bound_cidr_list" field is deprecated and will be removed. Please use "secret_id_bound_cidrs" instead.'
)


@record_class(frozen=True, slots=True)
class Setting:
    """The endpoint of one setting. ``name`` is the field, and ``old`` is its legacy name, which is also returned."""

    path: str
    name: str
    old: str = ""
    required: bool = True  # Whether a write must include the field.


_SETTINGS = (
    Setting("policies", "token_policies", "policies"),
    Setting("period", "token_period", "period"),
    Setting("token-ttl", "token_ttl"),
    Setting("token-max-ttl", "token_max_ttl"),
    Setting("token-num-uses", "token_num_uses"),
    Setting("token-bound-cidrs", "token_bound_cidrs", required=False),
    Setting("bind-secret-id", "bind_secret_id"),
    Setting("secret-id-num-uses", "secret_id_num_uses"),
    Setting("secret-id-ttl", "secret_id_ttl"),
    Setting("secret-id-bound-cidrs", "secret_id_bound_cidrs", required=False),
    Setting("bound-cidr-list", "secret_id_bound_cidrs", "bound_cidr_list", required=False),
)
_DEFAULTS = {f.name: f.default for cls in (TokenSettings, Role) for f in fields(cls)}


class RoleSettings(Roles):
    """Endpoints for the role ID and ``local_secret_ids``. Those for ``_SETTINGS`` are added at the end of the
    module.
    """

    @read("role/{role_name}/role-id")
    async def read_role_id(self, req: Request, p: RoleName) -> dict[str, Any]:
        """Read the role ID of a role."""
        return {"role_id": (await self._role_for_read(req, p)).role_id}

    @update("role/{role_name}/role-id")
    async def write_role_id(self, req: Request, p: RoleIdParams) -> None:
        """Change the role ID of a role. The old ID becomes invalid."""
        role = await self._role_for_update(req, p)
        if "role_id" not in p.given:
            raise InvalidRequest("missing role_id")
        check_id(p.role_id, "role_id")
        await self.store_role(req.storage, replace(role, role_id=p.role_id), role)

    @read("role/{role_name}/local-secret-ids")
    async def read_local_secret_ids(self, req: Request, p: RoleName) -> dict[str, Any]:
        """Read whether the secret IDs of a role are local to this cluster."""
        return {"local_secret_ids": (await self._role_for_read(req, p)).local_secret_ids}

    async def _role_for_read(self, req: Request, p: RoleName) -> Role:
        """Return the role named in the request. Raises NotFound if it does not exist."""
        return existing(await self.get_role(req.storage, p.role_name))

    async def _role_for_update(self, req: Request, p: RoleName) -> Role:
        """Return the role named in the request. Raises UnsupportedPath if it does not exist."""
        role = await self.get_role(req.storage, p.role_name)
        if role is None:
            raise UnsupportedPath(MultipleErrors("unsupported path").args[0])
        return role


def _build_handlers(setting: Setting) -> dict[str, Callable[..., Any]]:
    """Create the functions that read, write and delete a setting. They become methods of RoleSettings."""
    path, label = f"role/{{role_name}}/{setting.path}", setting.path.replace("-", " ")

    async def show(self: RoleSettings, req: Request, p: RoleName) -> Any:
        wire = (await self._role_for_read(req, p)).wire()
        if setting.old == "bound_cidr_list":
            return Response(data={setting.old: wire[setting.name]}, warnings=[_BOUND_CIDR_LIST_WARNING])
        data = {setting.name: wire[setting.name]}
        return data | ({setting.old: wire[setting.old]} if setting.old in wire else {})

    async def write(self: RoleSettings, req: Request, p: RoleParams) -> None:
        role = await self._role_for_update(req, p)
        if setting.name not in p.given:
            if setting.required:
                raise InvalidRequest(f"missing {'period' if setting.old == 'period' else setting.name}")
            return
        is_cleared = setting.name == "secret_id_bound_cidrs" and not getattr(p, setting.name)
        vault_would_reject("the list must not be empty: use DELETE", when=is_cleared)
        await self.store_role(req.storage, role.changed(p, req.data), role)

    async def restore(self: RoleSettings, req: Request, p: RoleName) -> None:
        role = await self.get_role(req.storage, p.role_name)
        if role is None:
            return
        default: dict[str, Any] = {setting.name: _DEFAULTS[setting.name]}
        if setting.name in Role.specs():
            updated = replace(role, **default)
        else:
            names = tuple(name for name in role.settings.old_names if name != setting.old)
            updated = replace(role, settings=replace(role.settings, **default, old_names=names))
        await self.store_role(req.storage, updated, role)

    show.__doc__ = f"Show the {label} of a role."
    write.__doc__ = f"Change the {label} of a role."
    restore.__doc__ = f"Reset the {label} of a role to the default."
    write.__annotations__["p"] = RoleParams.only("role_name", setting.name)
    name = setting.path.replace("-", "_")
    return {
        f"read_{name}": read(path)(show),
        f"write_{name}": update(path)(write),
        f"delete_{name}": delete(path)(restore),
    }


for _setting in _SETTINGS:
    for _name, _handler in _build_handlers(_setting).items():
        setattr(RoleSettings, _name, _handler)
