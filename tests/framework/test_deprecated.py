"""Overrides under old names take effect, unless they may be helpers of a plugin that has new names."""

from __future__ import annotations

import asyncio

import pytest
from caveau.auth.sdk import Auth, NoParams, PermissionDenied, Request, StoredRole, StoredRoles, read

ROLE = StoredRole()


class Roles(StoredRoles):
    __module__ = StoredRoles.__module__  # like a built-in auth method

    def __init__(self):
        self.calls = []

    async def get_role(self, storage, name):
        await asyncio.sleep(0)
        return ROLE


def plugin(*bases, **members):
    return type(Roles)("Plugin", bases or (Roles,), {"__module__": "shop", **members})


async def restricted(self, view, role_name):
    self.calls.append(role_name)
    role = await Roles.role(self, view, role_name)
    if role_name == "lost":
        raise PermissionDenied
    return role


async def get_role(self, storage, name):
    return await Roles.get_role(self, storage, name)


@pytest.mark.parametrize(
    "cls",
    [
        plugin(role=restricted),
        plugin(plugin(role=restricted)),
        plugin(plugin(object, role=restricted), Roles),
    ],
    ids=["alone", "inherited", "mixin"],
)
async def test_a_restriction_under_an_old_name_runs_once_for_each_call(cls):
    engine = cls()
    assert await engine.role(None, "ann") is ROLE
    renewals = (engine.role_for_token(None, Auth([], internal={"role": name})) for name in ("bob", "lost"))
    allowed, denied = await asyncio.gather(*renewals, return_exceptions=True)
    assert (allowed, type(denied)) == (ROLE, PermissionDenied)
    assert engine.calls == ["ann", "bob", "lost"]


@read("own")
async def handler(self, r: Request, p: NoParams) -> None:
    """Return nothing."""


@pytest.mark.parametrize("member", ["admin", property(lambda self: "admin"), handler])
async def test_an_unrelated_member_with_an_old_name_overrides_nothing(member):
    cls = plugin(role=member)
    assert cls.role is member
    assert await cls().get_role(None, "ann") is ROLE


@pytest.mark.parametrize("member", [StoredRole, staticmethod(lambda claims: ""), lambda self, name: None])
@pytest.mark.parametrize("name", ["get_role", "helper"])
async def test_a_plugin_that_defines_or_uses_a_new_name_keeps_its_helpers(member, name, caplog):
    assert await plugin(role=member, **{name: get_role})().get_role(None, "lost") is ROLE
    assert "Plugin.role does not override get_role" in caplog.text


async def in_a_comprehension(self, storage, name):
    return [await self.get_role(storage, each) for each in (name, "default")]


async def through_a_function(self, storage, name):
    return await in_a_comprehension(self, storage, name)


@pytest.mark.parametrize("helper", [in_a_comprehension, through_a_function])
async def test_a_helper_that_calls_the_new_name_indirectly_does_not_call_itself(helper):
    assert await plugin(role=helper, helper=get_role)().role(None, "ann") == [ROLE, ROLE]


async def test_a_static_method_is_an_override():
    async def deny(storage, name):
        raise PermissionDenied

    with pytest.raises(PermissionDenied):
        await plugin(role=staticmethod(deny))().get_role(None, "ann")


async def through_the_new_name(self, storage, name):
    if name == "lost":
        raise PermissionDenied
    return await Roles.get_role(self, storage, name)


async def on_its_own(self, storage, name):
    if name == "lost":
        raise PermissionDenied
    return ROLE


def label(holder):
    return holder and holder.role


async def with_an_unrelated_attribute(self, storage, name):
    return label(None) or ROLE


async def forwarding(self, storage, name):
    return await self.role(storage, name)


@pytest.mark.parametrize(
    "members",
    [
        {"role": restricted, "helper": get_role},
        {"role": restricted, "get_role": forwarding},
        {"role": restricted, "get_role": with_an_unrelated_attribute},
        {"role": through_the_new_name},
        {"role": on_its_own, "helper": get_role},
    ],
)
async def test_a_restriction_under_an_old_name_applies_next_to_new_names(members):
    for cls in (plugin(**members), plugin(plugin(**members)), plugin(plugin(object, **members), Roles)):
        assert await cls().get_role(None, "ann") is ROLE
        with pytest.raises(PermissionDenied):
            await cls().role_for_token(None, Auth([], internal={"role": "lost"}))


@pytest.mark.parametrize("name", ["lost", "stolen"])
async def test_restrictions_under_both_names_apply(name):
    class Shop(Roles):
        __module__, get_role = "shop", on_its_own

        async def role(self, storage, name):
            if name == "stolen":
                raise PermissionDenied
            return await super().role(storage, name)

    assert await Shop().get_role(None, "ann") is ROLE
    with pytest.raises(PermissionDenied):
        await Shop().get_role(None, name)


async def test_both_overrides_run_if_the_old_one_names_its_base_class():
    async def own(self, storage, name):
        return [await Roles.get_role(self, storage, name)]

    both = plugin(role=restricted, get_role=own)

    class Extended(both):
        __module__ = "shop"

        async def get_role(self, storage, name):
            return await super().get_role(storage, name)

    for cls in (both, Extended, plugin(plugin(get_role=own), role=restricted)):
        assert await cls().get_role(None, "ann") == [ROLE]
        with pytest.raises(PermissionDenied):
            await cls().get_role(None, "lost")
