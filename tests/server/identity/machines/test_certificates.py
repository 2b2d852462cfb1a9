"""Who gets which name, when a machine's certificate is due, and what revokes it."""

import asyncio
from dataclasses import replace

import pytest
from caveau.common.errors import InvalidRequest, NotFound, PermissionDenied
from caveau.server.config import ListenerConfig
from caveau.server.identity.credentials import machine_certificates
from caveau.server.identity.credentials.kinds import KINDS, Event
from caveau.server.identity.machines import certificate_name_routes, certificate_names
from caveau.server.mounts.layout import MACHINE_CERTIFICATES
from caveau.server.process.certificates import mount as listener_certificates
from caveau.tests.server.damaging import damage
from caveau.tests.server.harness import Server
from caveau.tests.server.identity.accounts import allow
from caveau.tests.server.identity.credentials.test_credentials import ENTITY, restore_mount, works
from caveau.tests.server.identity.machines.test_reports import REPORT, problems, show
from caveau.tests.server.identity.machines.test_routes import (
    NAS,
    ROLE,
    plain_credential,
    redeem,
    session,
    token_without,
)
from caveau.tests.server.lockdown.test_lockdown import lock_down
from caveau.tests.server.problems.test_expiry import listed
from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding, load_pem_private_key
from cryptography.x509.oid import ExtendedKeyUsageOID

DAY, NAMES = 86400, "identity/certificate-name/"
WIKI, LDAP, GIT = "wiki.home.arpa", "ldap.home.arpa", "git.home.arpa"


async def add_ca(server, path, **fields):
    await server.call("update", f"sys/mounts/{path}", {"type": "pki", "config": {"max_lease_ttl": "87600h"}})
    body = {"common_name": f"CA {path}", "key_type": "ec", "ttl": "8760h"} | fields
    await server.call("update", f"{path}/root/generate/internal", body)


@pytest.fixture
async def server(monkeypatch):
    monkeypatch.setattr("socket.gethostname", lambda: "Pi")
    server = await Server(api_addr="https://caveau.example:8200", keep_deleted_for=3600).start()
    await server.call("update", "sys/auth/approle", {"type": "approle"})
    await add_ca(server, "pki")
    yield server
    await server.core.stop()


class Host:
    def __init__(self, server):
        self.server = server

    async def join(self, name="nas", names=(WIKI, LDAP), token=None, **fields):
        code = await self.server.call(
            "update", "identity/machine", {"name": name, "certificates": list(names), **fields}, token
        )
        self.credential, self.id = await redeem(self.server, code), code.data["entity_id"]
        (alias,) = (await self.server.call("read", ENTITY + self.id)).data["aliases"]
        self.alias = alias["id"]
        return self

    async def post(self, path, **body):
        return (await self.server.call("update", path, body, await session(self.server, self.credential))).data

    async def issue(self, *names, offset=0):
        time = int(self.server.clock.time() + offset)
        return await self.post("identity/machine-certificate/issue", names=list(names or [WIKI]), time=time)

    async def is_due(self, issued, name=WIKI):
        body = {"names": [name], "time": int(self.server.clock.time()), "id": issued["id"]}
        return (await self.post("identity/machine-certificate/check", **body))["due"]

    async def report(self, issued, **fields):
        projects = {"/srv/app": {"certificates": {WIKI: issued["id"]}, **fields}}
        (revision,) = (await self.post(REPORT, host="root@nas", projects=projects))["revisions"].values()
        return revision


@pytest.fixture
async def host(server):
    return await Host(server).join()


def leaf(issued):
    return x509.load_pem_x509_certificates(issued["certificate"].encode())[0]


async def is_revoked(server, issued, mount="pki"):
    return bool((await server.call("read", f"{mount}/cert/{issued['serial_number']}")).data["revocation_time"])


def tune(server, token=None, **fields):
    return server.call("update", f"{NAS}/tune", fields, token)


async def test_a_machine_gets_a_server_certificate_for_30_days_whose_key_is_not_stored(server, host):
    issued = await host.issue("WIKI.home.arpa.", LDAP)
    certificate, ca = x509.load_pem_x509_certificates(issued["certificate"].encode())
    certificate.verify_directly_issued_by(ca)
    extension = certificate.extensions.get_extension_for_class
    assert [name.value for name in extension(x509.SubjectAlternativeName).value] == [WIKI, LDAP]
    assert list(extension(x509.ExtendedKeyUsage).value) == [ExtendedKeyUsageOID.SERVER_AUTH]
    assert certificate.not_valid_after_utc.timestamp() == pytest.approx(server.clock.time() + 30 * DAY, abs=2)
    assert load_pem_private_key(issued["private_key"].encode(), None).public_key() == certificate.public_key()
    line = issued["private_key"].splitlines()[2].encode()
    keys = [key for key in await server.keys_stored() if key.startswith("namespaces/")]
    assert not [key for key in keys if line in await server.tenant.store.get(key)]


async def test_the_certificate_cannot_log_in(server, host):
    issued = await host.issue()
    await server.call("update", "pki/roles/any", {"allow_any_name": True, "key_type": "ec", "ttl": "1h"})
    client = (await server.call("update", "pki/issue/any", {"common_name": WIKI})).data
    await server.call("update", "sys/auth/cert", {"type": "cert"})
    await server.call("update", "auth/cert/certs/ca", {"certificate": client["issuing_ca"]})

    def log_in(data):
        return server.call(
            "update", "auth/cert/login", {}, "", peer_certificates=[leaf(data).public_bytes(Encoding.DER)]
        )

    assert [await works(lambda data=data: log_in(data)) for data in (client, issued)] == [True, False]


@pytest.mark.parametrize(
    "name",
    [
        "*.home.arpa", "10.0.0.1", "0x7f000001", "::1", "a@home.arpa", "bücher.home.arpa", "a..b", "a/b", "\u212a.lan",
        "pi", "PI.local", "pi.home.arpa.", "caveau.example", "caveau.lan", "localhost", "app.localhost",
        WIKI, "Wiki.Home.Arpa.",
    ],
)  # fmt: skip
async def test_a_name_that_is_not_the_machines_own_is_rejected(server, host, name):
    with pytest.raises(InvalidRequest):
        await Host(server).join("web", [GIT, name])
    assert (await server.call("list", NAMES)).data["keys"] == [LDAP, WIKI]
    with pytest.raises(NotFound):
        await server.call("read", "identity/machine/web")


async def test_a_name_that_only_resembles_the_servers_is_accepted(server):
    names = ["pihole.home.arpa", "wiki.pi.home.arpa", "wiki.caveau.example", "nas"]
    assert await (await Host(server).join(names=names)).issue(*names)


@pytest.mark.parametrize("namespace", ["", "team/"])
async def test_the_server_cannot_take_the_name_of_a_machine(server, namespace):
    if namespace:
        await server.call("update", "sys/namespaces/team")
        await server.call("update", "sys/auth/approle", {"type": "approle"}, namespace=namespace)
        await server.call("update", "sys/mounts/pki", {"type": "pki"}, namespace=namespace)
        await server.call("update", f"{namespace}pki/root/generate/internal", {"common_name": "CA", "key_type": "ec"})
    await server.call("update", f"{namespace}identity/machine", {"name": "nas", "certificates": [WIKI]})
    with pytest.raises(InvalidRequest, match=f"caveau delete ?(-namespace=team/)? identity/certificate-name/{WIKI}"):
        await server.call("update", "sys/config/address", {"address": f"https://{WIKI}"})
    await server.call("update", "sys/config/address", {"address": f"https://{GIT}"})
    await server.call("delete", f"{namespace}{NAMES}{WIKI}")
    await server.call("update", "sys/config/address", {"address": f"https://{WIKI}"})


@pytest.mark.parametrize("revoked", ["intermediate", "root"])
async def test_a_certificate_is_replaced_if_another_mount_revokes_a_ca_above_it(server, revoked):
    async def add_intermediate(name):
        csr = await server.call("update", "sub/intermediate/generate/internal", {"common_name": name, "key_type": "ec"})
        body = {"csr": csr.data["csr"], "common_name": name, "ttl": "4000h"}
        signed = (await server.call("update", "pki/root/sign-intermediate", body)).data
        await server.call("update", "sub/intermediate/set-signed", {"certificate": signed["certificate"]})
        return signed["serial_number"]

    await server.call("update", "sys/mounts/sub", {"type": "pki", "config": {"max_lease_ttl": "87600h"}})
    serial = await add_intermediate("Sub")
    host = await Host(server).join(pki_mount="sub")
    issued = await host.issue()
    assert not await host.is_due(issued)
    assert "chain_revoked" not in (await server.call("read", "sub/issuer/default/json", token="")).data
    if revoked == "root":
        await server.call("update", "pki/issuer/default/revoke")
    else:
        await server.call("update", "pki/revoke", {"serial_number": serial})
    assert (await server.call("read", "sub/issuer/default/json", token="")).data["chain_revoked"]
    with pytest.raises(InvalidRequest, match="a CA above it, has been revoked"):
        await host.issue()
    await server.call(
        "update",
        "sub/root/generate/internal",
        {"common_name": "New", "key_type": "ec", "issuer_name": "new", "ttl": "4000h"},
    )
    await server.call("update", "sub/config/issuers", {"default": "new"})
    assert await host.is_due(issued)
    assert not await host.is_due(await host.issue())


async def test_a_name_that_the_server_takes_later_is_no_longer_issued(server, host, monkeypatch):
    monkeypatch.setattr("socket.gethostname", lambda: "wiki")
    with pytest.raises(InvalidRequest, match="name of this server"):
        await host.issue(LDAP, WIKI)
    assert await host.issue(LDAP)


async def test_the_names_in_a_listeners_certificate_file_are_the_servers(server, tmp_path):
    await server.call("update", "pki/roles/any", {"allow_any_name": True, "key_type": "ec", "ttl": "1h"})
    body = {"common_name": "secrets.lan", "alt_names": "safe.lan,*.home.arpa,wiki.example"}
    body["exclude_cn_from_sans"] = True
    issued = await server.call("update", "pki/issue/any", body)
    await asyncio.to_thread((tmp_path / "tls.crt").write_text, issued.data["certificate"])
    listeners = tuple(ListenerConfig(tls_cert_file=str(tmp_path / name)) for name in ("missing.crt", "tls.crt"))
    server.core.config = replace(server.core.config, listeners=listeners)
    for name in ("safe.lan", "secrets.lan"):
        with pytest.raises(InvalidRequest, match="name of this server"):
            await Host(server).join(names=[name])
    assert await (await Host(server).join(names=[WIKI])).issue()  # although it begins like wiki.example


async def test_the_names_of_another_nodes_listener_are_the_servers_while_it_is_down(server):
    await listener_certificates.obtain(server.tenant, "pki", ["node2.lan", "10.0.0.2"])
    with pytest.raises(InvalidRequest, match="name of this server"):
        await Host(server).join(names=["node2.lan"])
    server.clock.advance(31 * DAY)  # The node has been retired.
    assert await (await Host(server).join(names=["node2.lan"])).issue("node2.lan")


async def test_only_the_machines_own_login_gets_its_names(server, host):
    other, nameless = await Host(server).join("web", [GIT]), await Host(server).join("db", [])
    for applicant, names in ((other, [WIKI]), (other, [GIT, WIKI]), (nameless, [WIKI]), (host, [f"a.{WIKI}"])):
        with pytest.raises(PermissionDenied):
            await applicant.issue(*names)
    with pytest.raises(PermissionDenied):
        await server.call("update", "identity/machine-certificate/issue", {"names": [WIKI]})
    with pytest.raises(InvalidRequest, match="names is required"):
        await host.post("identity/machine-certificate/issue")


@pytest.mark.parametrize("denied", ["pki/sign-verbatim", NAMES + GIT, ROLE])
async def test_giving_a_name_needs_each_permission(server, host, denied):
    token = await token_without(server, denied)
    with pytest.raises(PermissionDenied):
        await tune(server, token, certificates=[WIKI, GIT])
    with pytest.raises(PermissionDenied):
        await server.call("update", NAMES + GIT, {"machine": "nas"}, token)
    assert list((await show(server))["certificates"]) == [LDAP, WIKI]


async def test_a_limited_administrator_gives_only_the_names_and_lifetime_that_the_policy_allows(server, host):
    rules = allow("identity/machine/*", ROLE, NAMES + "git*")
    for ttl, expected in (("1h", False), ("*", True)):
        limits = 'allowed_parameters = { csr = [], ttl = ["1h"] }' if ttl == "1h" else ""
        await server.policy("desk", rules + f'path "pki/sign-verbatim" {{ capabilities = ["update"] {limits} }}')
        desk = await server.token(["desk"])
        assert await works(lambda desk=desk: tune(server, desk, certificates=[WIKI, LDAP, GIT])) == expected
    for names in ([WIKI, LDAP, GIT, "bank.home.arpa"], [GIT]):
        with pytest.raises(PermissionDenied):
            await tune(server, desk, certificates=names)


async def test_removing_a_name_revokes_only_its_certificates_and_needs_no_permission_to_sign(server, host):
    issued = [await host.issue(*names) for names in ([WIKI], [LDAP], [LDAP, WIKI], [WIKI])]
    await host.report(issued[0])
    await tune(server, await token_without(server, "pki/*"), certificates=[LDAP])
    assert [await is_revoked(server, each) for each in issued] == [True, False, True, True]
    assert ((await show(server))["status"], await problems(server, 40 * DAY)) == ("behind", {})
    assert await host.report(issued[0]) == 0
    assert await (await Host(server).join("web", [WIKI])).issue()
    await tune(server, certificates=[])
    await server.call("delete", NAMES + LDAP)
    assert (await server.call("list", NAMES)).data["keys"] == [WIKI]


async def test_removing_a_name_in_another_spelling_does_not_look_like_a_success(server, host):
    with pytest.raises(InvalidRequest, match="final dot"):
        await server.call("delete", f"{NAMES}{WIKI}.")


async def merge(host):
    target = (await host.server.call("update", "identity/entity")).data["id"]
    await host.server.call("update", "identity/entity/merge", {"from_entity_ids": [host.id], "to_entity_id": target})


async def disable_auth(host):
    await host.server.call("delete", "sys/auth/approle")
    await restore_mount(host.server, None)


CAUSES = [
    (Event.MACHINE_REVOKED, lambda h: h.server.call("update", f"{NAS}/join-code", {"revoke": True})),
    (Event.ACCOUNT_DELETED, lambda h: h.server.call("delete", ROLE)),
    (Event.ACCOUNT_DELETED, lambda h: h.server.call("update", f"{NAS}/remove")),
    (Event.ALIAS_REMOVED, lambda h: h.server.call("delete", f"identity/entity-alias/id/{h.alias}")),
    (Event.ALIAS_REMOVED, lambda h: h.server.call("update", f"identity/entity-alias/id/{h.alias}", {"name": "x"})),
    (Event.AUTH_DISABLED, disable_auth),
    (Event.DISABLED, lambda h: h.server.call("update", ENTITY + h.id, {"disabled": True})),
    (Event.MERGED, merge),
    (Event.DELETED, lambda h: h.server.call("delete", ENTITY + h.id)),
    (Event.OFFBOARDED, lambda h: h.server.call("update", f"{ENTITY}{h.id}/offboard")),
    (Event.SESSIONS_REVOKED, lambda h: h.server.call("update", f"{ENTITY}{h.id}/sessions/revoke", {"all": True})),
    (Event.REPAIRED, lambda h: lock_down(h.server)),
]


@pytest.mark.parametrize(("event", "cause"), CAUSES)
async def test_an_event_revokes_what_the_table_says(server, host, event, cause):
    issued = await host.issue()
    await cause(host)
    await server.reap()
    try:
        is_released = not await server.call("read", NAMES + WIKI)
    except NotFound:
        is_released = True
    expected = [event in kind.revoked_by for kind in KINDS if kind.folder == MACHINE_CERTIFICATES]
    assert [await is_revoked(server, issued), is_released] == expected


@pytest.mark.parametrize(("route", "body"), [("remove", {}), ("join-code", {"revoke": True})])
async def test_the_notice_does_not_deny_that_the_certificates_are_revoked(server, host, route, body):
    assert "other than those from caveau sync" in (await server.call("update", f"{NAS}/{route}", body)).data["notice"]


async def test_removing_another_login_of_the_entity_revokes_nothing(server, host):
    issued = await host.issue()
    await server.call("update", "sys/auth/userpass", {"type": "userpass"})
    await server.call("update", "auth/userpass/users/ann", {"password": "a-long-password"})
    accessor = (await server.call("read", "sys/auth")).data["userpass/"]["accessor"]
    await server.call(
        "update", "identity/entity-alias", {"name": "ann", "mount_accessor": accessor, "canonical_id": host.id}
    )
    await server.call("delete", "auth/userpass/users/ann")
    await server.call("delete", "sys/auth/userpass")
    assert not await host.is_due(issued)


async def test_a_role_inherits_no_names_with_the_role_id_of_a_machine(server, host):
    issued = await host.issue()
    await server.call("update", f"{ROLE}/role-id", {"role_id": "new"})
    await server.call("update", "auth/approle/role/web", {"role_id": host.credential["role_id"]})
    host.credential["secret_id"] = (await server.call("update", "auth/approle/role/web/secret-id")).data["secret_id"]
    assert not await works(host.issue)
    await server.call("update", "identity/machine/web/tune", {"certificates": [GIT]})
    assert (await works(host.issue), await is_revoked(server, issued)) == (False, True)
    assert await host.issue(GIT)


async def test_the_names_of_a_role_with_a_new_role_id_can_be_given_again(server, host):
    issued = await host.issue()
    await server.call("update", f"{ROLE}/role-id", {"role_id": "new"})
    with pytest.raises(InvalidRequest, match="log in with it once"):
        await server.call("update", NAMES + WIKI, {"machine": "nas"})
    host.credential = await plain_credential(server)
    assert not await works(host.issue)
    await tune(server, certificates=[WIKI])
    assert (await works(host.issue), await is_revoked(server, issued)) == (True, True)


async def test_a_certificate_is_due_after_20_days_and_an_hour_later_a_problem(server, host):
    issued = await host.issue()
    assert (await host.report(issued), (await show(server))["status"]) == (1, "current")
    assert (await problems(server, 20 * DAY - 60), await host.is_due(issued)) == ({}, False)
    assert (await problems(server, 120), await host.is_due(issued)) == ({}, True)
    assert (await show(server))["status"] == "behind"
    assert f"its certificate for {WIKI} has not been renewed" in str(await problems(server))
    assert await host.report(issued, failure="edited") == 2
    assert f"edited on the host, and its certificate for {WIKI} has not" in str(await problems(server))
    await host.report(await host.issue())
    await host.report(await host.issue(), failure="pending")
    assert ((await show(server))["status"], await problems(server, 60)) == ("pending", {})


async def test_a_host_that_keeps_reporting_a_due_certificate_is_a_problem(server, host):
    issued = await host.issue()
    server.clock.advance(20 * DAY + 3000)
    await host.report(issued)
    assert await problems(server, 0) == {}
    server.clock.advance(700)
    await host.report(issued)
    assert "has not been renewed" in str(await problems(server, 0))


@pytest.mark.parametrize("cause", ["revoke", "unknown", "other names", "postdated", "issuer gone", "issuer revoked"])
async def test_a_certificate_that_clients_reject_is_due(server, host, cause):
    issued = await host.issue()
    old = (await server.call("read", "pki/config/issuers")).data["default"]
    new = (await server.call("update", "pki/root/rotate/internal", {"common_name": "New", "key_type": "ec"})).data
    await server.call("update", "pki/config/issuers", {"default": new["issuer_id"]})
    assert not await host.is_due(issued)
    match cause:
        case "revoke":
            await server.call("update", "pki/revoke", {"serial_number": issued["serial_number"]})
        case "unknown":
            issued["id"] += 1
        case "other names":
            issued = await host.issue(LDAP)
        case "postdated":
            server.clock.advance(-3600)
        case "issuer gone":
            await server.call("delete", f"pki/issuer/{old}")
        case "issuer revoked":
            await server.call("update", f"pki/issuer/{old}/revoke")
    assert await host.is_due(issued)
    assert not await host.is_due(await host.issue())


async def test_nothing_is_issued_while_the_clocks_differ(host):
    for offset in (-25 * DAY, 301):
        with pytest.raises(InvalidRequest, match="clocks"):
            await host.issue(offset=offset)
    assert leaf(await host.issue(offset=-299)).not_valid_before_utc.timestamp() < host.server.clock.time() - 299


async def test_the_rate_is_limited_for_each_machine(server, host, monkeypatch):
    monkeypatch.setattr(machine_certificates, "_MAX_PER_PERIOD", 2)
    assert [await works(host.issue) for _ in range(3)] == [True, True, False]
    assert await (await Host(server).join("web", [GIT])).issue(GIT)
    server.clock.advance(DAY)
    assert await host.issue()


async def test_an_expired_certificate_is_not_added_to_the_crl(server, host):
    old = await host.issue()
    server.clock.advance(31 * DAY)
    await server.call("update", f"{NAS}/remove")
    assert not await is_revoked(server, old)


async def test_the_owner_chooses_the_mount(server, host):
    await add_ca(server, "lab", ttl="72h", permitted_dns_domains="home.arpa")
    first = await host.issue()
    await server.call("update", NAMES + WIKI, {"machine": "nas", "pki_mount": "lab"})
    assert (await server.call("read", NAMES + WIKI)).data == {"machine": "nas", "mount": "approle", "pki_mount": "lab"}
    assert await host.is_due(first)
    with pytest.raises(InvalidRequest, match="different PKI mounts"):
        await host.issue(WIKI, LDAP)
    await tune(server, pki_mount="lab/")
    with pytest.raises(InvalidRequest, match="name constraints"):
        await tune(server, certificates=["example.com"])
    await tune(server, certificates=[GIT])
    await server.call("update", "sys/remount", {"from": "lab", "to": "moved"})
    assert (await show(server))["certificates"] == {GIT: "moved/"}
    issued = await host.issue(GIT)
    assert leaf(issued).not_valid_after_utc.timestamp() == pytest.approx(server.clock.time() + 3 * DAY, abs=5)
    assert (await is_revoked(server, first), await host.is_due(issued, GIT)) == (True, False)


async def test_a_new_mount_at_the_same_path_signs_nothing_until_the_owner_says_so(server, host):
    issued = await host.issue()
    await server.call("delete", "sys/mounts/pki")
    await add_ca(server, "pki")
    with pytest.raises(InvalidRequest, match="is disabled"):
        await host.is_due(issued)
    await server.call("update", NAMES + WIKI, {"machine": "nas"})
    assert await host.issue()
    assert issued["serial_number"] in str((await server.call("update", f"{NAS}/remove")).warnings)


async def test_without_a_ca_the_request_says_so(server):
    await server.call("delete", "pki/root")
    with pytest.raises(InvalidRequest, match="there is no CA at pki/"):
        await Host(server).join()
    with pytest.raises(InvalidRequest, match="no PKI engine"):
        await Host(server).join(pki_mount="sys")
    response = await server.call("update", "identity/machine", {"name": "a", "certificates": GIT, "pki_mount": "pki"})
    assert "no default issuer yet" in str(response.warnings)


async def test_a_namespace_has_its_own_ca_and_never_the_servers_names(server, host):
    async def call(path, token=None, **body):
        return await server.call("update", f"team/{path}", body, token)

    await server.call("update", "sys/namespaces/team")
    await call("sys/auth/approle", type="approle")
    with pytest.raises(InvalidRequest, match="there is no CA"):
        await call("identity/machine", name="nas", certificates=[WIKI])
    await call("sys/mounts/pki", type="pki")
    await call("pki/root/generate/internal", common_name="Team", key_type="ec")
    with pytest.raises(InvalidRequest, match="name of this server"):
        await call("identity/machine", name="nas", certificates=["pi.local"])
    await call("identity/machine", name="nas", certificates=[WIKI])
    role_id = (await server.call("read", f"team/{ROLE}/role-id")).data
    login = await call(
        "auth/approle/login", "", secret_id=(await call(f"{ROLE}/secret-id")).data["secret_id"], **role_id
    )
    body = {"names": [WIKI], "time": int(server.clock.time())}
    issued = (await call("identity/machine-certificate/issue", login.auth["client_token"], **body)).data
    assert leaf(issued).issuer.rfc4514_string() == "CN=Team"
    with pytest.raises(PermissionDenied):
        await call("identity/machine-certificate/issue", await session(server, host.credential), **body)
    await call(f"{NAS}/remove")
    assert await is_revoked(server, issued, "team/pki")


@pytest.mark.parametrize(("part", "warning"), [(MACHINE_CERTIFICATES, "list is damaged"), ("/cert/", "or damaged")])
async def test_damage_does_not_stop_the_removal_of_a_machine(server, host, part, warning):
    issued = await host.issue()
    for key in await server.keys_stored():
        if part in key:
            await damage(server, key)
    if part == "/cert/":
        assert await host.is_due(issued)
    assert warning in str((await server.call("update", f"{NAS}/remove")).warnings)


async def test_invalid_requests_are_rejected(server, host, monkeypatch):
    for module in (certificate_names, certificate_name_routes):
        monkeypatch.setattr(module, "MAX_NAMES", 2)
    await server.call("update", "sys/auth/kubernetes", {"type": "kubernetes"})
    for path, body, message in (
        (f"{NAMES}{GIT}.", {"machine": "nas"}, "final dot"),
        (NAMES + GIT, {}, "machine is required"),
        (NAMES + GIT, {"machine": "nas"}, "at most 2"),
        (f"{NAS}/tune", {"certificates": "a,b,c"}, "at most 2"),
        ("identity/machine", {"name": "a", "pki_mount": "pki"}, "has none"),
        ("identity/machine", {"name": "a", "service_account": "a/b", "certificates": GIT}, "only a host"),
    ):
        with pytest.raises(InvalidRequest, match=message):
            await server.call("update", path, body)
    for value in ([], {WIKI: "1"}, {"a" * 5000: 1}):
        with pytest.raises(InvalidRequest):
            await host.post(REPORT, host="a", projects={"/a": {"certificates": value}})


async def test_only_the_machines_status_reports_a_late_renewal(server, host):
    await server.call("update", "pki/config/expiry", {"enabled": True})
    await server.call("update", "pki/roles/any", {"allow_any_name": True, "key_type": "ec", "ttl": "28d"})
    for name in (WIKI, GIT):  # The host takes over the first, and nobody renews the second.
        forgotten = (await server.call("update", "pki/issue/any", {"common_name": name})).data["serial_number"]
    server.clock.advance(DAY)
    await host.issue()
    await host.issue(LDAP)
    await tune(server, certificates=[WIKI])
    assert await listed(server, 28) == ["pki/cert/" + forgotten.replace(":", "-")]


async def test_the_default_mount_is_the_listeners(server):
    await add_ca(server, "lab")
    listener = ListenerConfig(tls_acme_domains=("vault.lan",), tls_acme_ca_directory="lab")
    server.core.config = replace(server.core.config, listeners=(listener,))
    with pytest.raises(InvalidRequest, match="name of this server"):
        await Host(server).join(names=["vault.home.arpa"])
    assert leaf(await (await Host(server).join()).issue()).issuer.rfc4514_string() == "CN=CA lab"
