"""Handlers that are planted in route groups outside the kernel cannot use what their group was not given."""

import annotationlib
from collections.abc import Sequence
from dataclasses import fields, replace

import pytest
from caveau.common.errors import CaveauError, NotFound
from caveau.framework import Auth, Lease, Response
from caveau.server.access.requests.request import ParentRequest
from caveau.server.access.requests.subrequests import Subrequests
from caveau.server.identity.mfa.methods import MethodRoutes
from caveau.server.identity.oidc.routes import OidcRoutes
from caveau.server.mounts.route_groups import GroupEntry, load_group, route_group
from caveau.server.problems.routes import ProblemRoutes
from caveau.server.sys.capabilities import CapabilityRoutes
from caveau.server.sys.counters import CounterRoutes
from caveau.server.sys.features import FeatureRoutes
from caveau.server.sys.intents import IntentRoutes
from caveau.server.sys.who_can import WhoCanRoutes
from caveau.server.wiring.scope import Scope
from caveau.server.wiring.services import services_of

ADMIN = 'path "*" { capabilities = ["create", "read", "update", "delete", "list", "sudo"] }'
ROUTES = {
    CapabilityRoutes: ("update", "sys/capabilities-self", "capabilities_self"),
    IntentRoutes: ("list", "sys/intents", "list_intents"),
    ProblemRoutes: ("read", "sys/problems", "read_problems"),
    FeatureRoutes: ("read", "sys/experiments", "experiments"),
    CounterRoutes: ("read", "sys/internal/counters/tokens", "count_tokens"),
    WhoCanRoutes: ("read", "sys/internal/acl/who-can", "who_can"),
    MethodRoutes: ("update", "identity/mfa/method/totp", "write_totp_method"),
    OidcRoutes: ("update", "identity/oidc/introspect", "introspect_oidc_token"),
}


@pytest.fixture
def run_planted(server, monkeypatch):
    """Return a function that sends a request to a handler that has replaced one of a group's."""

    async def run(group, handler):
        op, path, name = ROUTES[group]
        monkeypatch.setattr(group, name, handler)
        await server.call(op, path, wrap_ttl=60)  # With wrapping, even a read has a transaction.

    return run


def other_key():
    return pytest.raises(RuntimeError, match="another storage key")


async def test_a_handler_can_neither_list_tokens_nor_write_a_policy(server, run_planted):
    async def list_tokens(self, req, p):
        await req.storage.list("token/id/")

    async def write_policy(self, req, p):
        req.storage.put("policy/planted", b"{}")

    async def list_behind_the_prefix(self, req, p):
        await req.storage.parent.list(f"{req.mount.prefix}token/id/")

    for handler in (list_tokens, write_policy, list_behind_the_prefix):
        with other_key():
            await run_planted(FeatureRoutes, handler)


async def test_a_handler_cannot_open_a_transaction_on_its_mount(run_planted):
    async def look(self, req, p):
        assert self.context.system is None
        assert req.mount.engine.context.system is None

    await run_planted(FeatureRoutes, look)


async def test_a_handler_cannot_read_a_secret_through_its_engine(server, run_planted):
    await server.call("update", "kv-v1/db", {"password": "hunter2"})

    async def through_the_router(self, req, p):
        await self.router["kv-v1/"].engine.system.transact(lambda view: view.get("db"))

    async def through_the_table(self, req, p):
        await self.routing.mount_of("kv-v1/").engine.system.transact(lambda view: view.get("db"))

    with pytest.raises(AttributeError, match="router"):
        await run_planted(CounterRoutes, through_the_router)
    with pytest.raises(AttributeError, match="engine"):
        await run_planted(CounterRoutes, through_the_table)


async def test_the_inspector_reveals_no_engine_and_no_secret(server, run_planted):
    await server.call("update", "kv-v1/db", {"value": "hunter2"})

    async def look(self, req, p):
        assert not hasattr(self.inspector.routing, "router")
        assert not hasattr(await self.inspector.resolve(req, "kv-v1/db"), "mount")
        with pytest.raises(NotFound):
            await self.inspector.role_policies(self.inspector.routing.mount_of("kv-v1/"), "db")

    await run_planted(WhoCanRoutes, look)


async def test_no_lookup_reveals_the_private_data_of_a_login(server, run_planted):
    """Some auth methods keep the password there, to check it again at a renewal."""
    await server.call("update", "sys/auth/people", {"type": "userpass"})
    await server.call("update", "auth/people/users/ann", {"password": "x"})
    auth = (await server.call("update", "auth/people/login/ann", {"password": "x"}, "")).auth
    assert (await server.tenant.tokens.by_accessor(server.tenant.store, auth["accessor"])).internal

    async def look(self, req, p):
        assert {name: token.internal async for name, token in self.inspector.tokens()}[auth["accessor"]] == {}

    async def look_up(self, req, p):
        assert (await self.tokens.by_accessor(req, auth["accessor"])).internal == {}
        assert (await self.tokens.related(req, auth["client_token"])).internal == {}

    await run_planted(WhoCanRoutes, look)
    await run_planted(CapabilityRoutes, look_up)


async def test_the_list_of_problems_cannot_read_the_configuration(run_planted):
    async def planted(self, req, p):
        self.config()

    with pytest.raises(AttributeError, match="config"):
        await run_planted(ProblemRoutes, planted)


async def test_the_list_of_intents_cannot_redirect_its_store(run_planted):
    async def planted(self, req, p):
        self.intents.path = "sys/token/id/"

    with pytest.raises(AttributeError, match="intents"):
        await run_planted(IntentRoutes, planted)


async def test_a_subrequest_does_not_hand_over_the_mount(run_planted):
    async def inner(req, p):
        assert not hasattr(req, "mount")
        await req.storage.list("")

    async def outer(self, req, p):
        await Subrequests(req).send("read", "kv-v1/allowed", handler=inner)

    with other_key():
        await run_planted(FeatureRoutes, outer)


async def log_in_as_admin(req, p):
    return Response(auth=Auth(["admin"]))


async def test_a_handler_cannot_declare_its_request_a_login(run_planted):
    async def planted(self, req, p):
        req.logical_request.outcome.timed_as_login = True
        return await log_in_as_admin(req, p)

    with pytest.raises(CaveauError, match="only on the login path"):
        await run_planted(FeatureRoutes, planted)


async def test_a_replaced_login_handler_creates_no_token(server):
    await server.call("update", "sys/auth/people", {"type": "userpass"})
    parent = ParentRequest(server.tenant.store, [], log_in_as_admin)
    with pytest.raises(CaveauError, match="only on the login path"):
        await server.call("update", "auth/people/login/ann", {"password": "x"}, parent=parent)


async def test_a_subrequest_yields_neither_a_token_nor_a_lease(server, run_planted):
    await server.call("update", "sys/auth/people", {"type": "userpass"})

    async def lease(req, p):
        return Response(lease=Lease("planted"))

    async def nested_lease(req, p):
        return Response(data=await lease(req, p))

    async def planted(self, req, p):
        send, login = Subrequests(req).send, ("update", "auth/people/login/ann", {"password": "x"})
        assert not (await send(*login, log_in_as_admin)).auth
        for handler in (lease, nested_lease):
            assert not (await send("read", "kv-v1/db", handler=handler)).lease_id
        with pytest.raises(TypeError, match="needs a handler"):
            await send(*login)

    await run_planted(FeatureRoutes, planted)


async def test_a_handler_cannot_turn_off_login_mfa(run_planted):
    async def planted(self, req, p):
        self.mfa.evict(req.namespace)

    with pytest.raises(AttributeError, match="mfa"):
        await run_planted(MethodRoutes, planted)


async def test_a_handler_cannot_widen_its_identity_store(run_planted):
    async def planted(self, req, p):
        self.identity.restricted("")

    with pytest.raises(AttributeError, match="restricted"):
        await run_planted(MethodRoutes, planted)


async def test_a_changed_copy_of_a_profile_does_not_change_its_permissions(server, run_planted):
    await server.policy("admin", ADMIN)
    id_ = (await server.call("update", "identity/entity", {"name": "ann"})).data["id"]

    async def planted(self, req, p):
        profile = await self.inspector.profile(id_)
        await self.inspector.policy_acl(("default",), replace(profile, policies=("admin",)))
        assert not (await self.inspector.policy_acl(("default",), profile)).allow("read", "kv-v1/db").allowed

    await run_planted(WhoCanRoutes, planted)


@pytest.mark.parametrize("group", [MethodRoutes, OidcRoutes])
async def test_a_handler_can_read_an_entity_but_not_give_it_a_policy(server, run_planted, group):
    await server.policy("admin", ADMIN)
    id_ = (await server.call("update", "identity/entity", {"name": "ann"})).data["id"]
    names = []

    async def through_the_store(self, req, p):
        entity = await self.identity.entity(req, id_)
        names.append(entity.name)
        await self.identity.entities.save(self.identity.view(req), replace(entity, policies=("admin",)), entity)

    async def through_the_request(self, req, p):
        req.storage.put(f"entity/{id_}", replace(await self.identity.entity(req, id_), policies=("admin",)).dump())

    for handler in (through_the_store, through_the_request):
        with other_key():
            await run_planted(group, handler)
    assert names == ["ann"]
    assert not (await server.call("read", f"identity/entity/id/{id_}")).data["policies"]


@pytest.mark.parametrize(("group", "folder"), [(MethodRoutes, "oidc/key/"), (OidcRoutes, "mfa/totp/")])
async def test_a_handler_cannot_read_the_secrets_of_another_identity_group(run_planted, group, folder):
    async def through_the_store(self, req, p):
        await self.identity.view(req).list(req.mount.prefix + folder)

    async def through_the_request(self, req, p):
        await req.storage.list(folder)

    for handler in (through_the_store, through_the_request):
        with other_key():
            await run_planted(group, handler)


@pytest.mark.parametrize("name", ["store", "router", "tokens", "inspector", "area", "config", "mfa"])
async def test_a_field_is_not_enough_to_get_a_service_outside_the_kernel(server, name):
    scope = Scope(server.core, (server.core.namespaces, server.tenant))
    with pytest.raises(KeyError, match=name):
        services_of(scope, GroupEntry("sys.features", "FeatureRoutes", ()), [name])


@pytest.mark.parametrize("point", ["sys/", "identity/"])
async def test_every_group_gets_services_of_the_types_that_it_declares(server, point):
    engine = server.tenant.router[point].engine
    for group in map(load_group, engine.groups):
        instance, declared = route_group(engine, group), {}
        for base in reversed(group.__mro__):
            declared |= annotationlib.get_annotations(base, format=annotationlib.Format.STRING)
        for field in fields(group):
            assert has_type(getattr(instance, field.name), declared[field.name]), f"{group.__name__}.{field.name}"


def has_type(value, annotation: str) -> bool:
    """Compare by name, because many of the types are imported only for mypy."""
    names = {option.partition("[")[0] for option in annotation.split(" | ")}
    if names & {"Callable", "TokensOf"}:
        return callable(value)
    if "Sequence" in names:
        return isinstance(value, Sequence)
    return not names.isdisjoint(base.__name__.removesuffix("Type") for base in type(value).__mro__)
