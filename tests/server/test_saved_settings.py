"""A client that asks for advice learns why a setting is unlikely to work. Other clients get Vault's response."""

import asyncio
import ssl

import pytest
import requests
from aiohttp import test_utils, web
from caveau import testing
from caveau.common.errors import PermissionDenied
from caveau.framework import trials
from caveau.framework.messages import Trial
from caveau.tests.server.cluster.fake import cluster
from caveau.tests.server.conftest import CertificateAuthority
from caveau.tests.server.harness import Server
from caveau.tests.server.overhttp import serving
from caveau.tests.support.peers import REFUSING_ADDRESS

HOOK, CLIENT = "sys/events/webhooks/chat", "identity/oidc/client/app"
NOWHERE = f"http://{REFUSING_ADDRESS}"
ADVICE = {"X-Caveau-Advice": "true"}
UNREACHABLE_DIRECTORY = {"url": f"ldap://{REFUSING_ADDRESS}", "binddn": "cn=a", "bindpass": "b"}
ASSIGNMENT, SSH_ROLE = "identity/oidc/assignment/a", {"key_type": "ca", "allow_user_certificates": True}
SUBSCRIBER = 'path "a/*" { capabilities = ["subscribe"]\nsubscribe_event_types = ["kv-v2/write"] }'


@pytest.fixture
async def server(monkeypatch):
    monkeypatch.setattr(trials, "_TIMEOUT_SECONDS", 60)  # The machine may be busy.
    server = await Server(unsafe_allow_api_audit_creation=True).start(
        ("pki", "aws", "ldap", "database", "consul", "kubernetes", "ssh")
    )
    yield server
    await server.seal()


async def save(server, path_, **fields) -> str:
    return "\n".join((await server.call("update", path_, fields, headers=ADVICE)).warnings)


@pytest.mark.parametrize(("path", "fields", "warning"), [
    (HOOK, {"url": NOWHERE, "event_types": "*"}, "connecting to url failed"),
    (HOOK, {"url": NOWHERE, "event_types": "secret/*"}, "matches no built-in event"),
    (HOOK, {"url": NOWHERE, "event_types": "kv-v2/data-writes"}, "such as kv-v2/data-write."),
    ("sys/policies/acl/a", {"policy": SUBSCRIBER}, "matches no built-in event"),
    ("sys/config/address", {"address": f"{NOWHERE}/ui/"}, "contains /ui/"),
    ("sys/config/address", {"address": NOWHERE}, "connecting to address failed"),
    ("sys/config/cors", {"allowed_origins": "https://a.example/"}, "no browser sends"),
    ("sys/config/cors", {"allowed_origins": "https://a.example:443"}, "no browser sends"),
    ("auth/token/roles/a", {"disallowed_policies": "amdin"}, "'amdin' does not exist"),
    ("ldap/config", UNREACHABLE_DIRECTORY | {"password_policy": "typo"}, "'typo' does not exist"),
    ("database/roles/a", {"db_name": "typo"}, "'typo' does not exist"),
    ("consul/config/access", {"address": NOWHERE, "token": "a"}, "the test of address and token"),
    ("kubernetes/config", {"kubernetes_host": REFUSING_ADDRESS, "disable_local_ca_jwt": True}, "connecting to"),
    (CLIENT, {"redirect_uris": "app.example/cb"}, "has no scheme"),
    (CLIENT, {"redirect_uris": "nas:3000/cb"}, "has no scheme"),
    (CLIENT, {"redirect_uris": "https:/app.example"}, "has no host"),
    (CLIENT, {"redirect_uris": "https://a.example https://b.example"}, "with commas"),
    (CLIENT, {"redirect_uris": "https://a.example/#/cb"}, "fragment"),
    (CLIENT, {"post_logout_redirect_uris": "https://a.example/*"}, "compared exactly"),
    (CLIENT, {"redirect_uris": "https://a.example"}, "assignments is empty"),
    (CLIENT, {"assignments": "allow_all"}, "redirect_uris is empty"),
    (ASSIGNMENT, {"group_ids": "family"}, "no group has the ID 'family'"),
    (ASSIGNMENT, {"entity_ids": "mia"}, "no entity has the ID 'mia'"),
    ("ssh/roles/a", SSH_ROLE | {"allowed_users": "ann,deploy", "default_user": "pi"}, "not in allowed_users"),
    ("ssh/roles/a", SSH_ROLE | {"ttl": "8760h"}, "limits certificates to 2764800 seconds"),
    ("ldap/config", UNREACHABLE_DIRECTORY, "cannot be reached"),
    ("aws/config/root", {"iam_endpoint": NOWHERE, "rotation_schedule": "TZ=UTC * 3 * * SUN"}, "every minute"),
    ("aws/config/root", {"iam_endpoint": NOWHERE, "access_key": "a", "secret_key": "b", "rotation_period": "1h",
                         "max_retries": 0}, "the test of the scheduled rotation"),
])  # fmt: skip
@pytest.mark.parametrize("headers", [ADVICE, {}], ids=["asked", "not asked"])
async def test_a_mistake_is_saved_with_a_warning_only_on_request(server, path, fields, warning, headers):
    async with serving(server) as http:
        response = await http.request("POST", f"/v1/{path}", fields, **headers)
    assert (warning in response.body.decode()) is bool(headers)
    assert response.status == (200 if headers or path == HOOK else 204)
    assert (await server.call("read", path)).data


@pytest.mark.parametrize(("scope", "headers", "status"), [
    ("", {}, 204), ("", {"X-Caveau-Advice": "false"}, 204), ("", {"x-caveau-advice": "true"}, 200), ("all", {}, 200),
    ("loopback", {}, 204), ("none", ADVICE, 204),
])  # fmt: skip
async def test_the_header_or_the_environment_turns_trials_on(server, monkeypatch, scope, headers, status):
    monkeypatch.setenv("CAVEAU_TRY_SETTINGS", scope)
    async with serving(server) as http:
        assert (await http.request("POST", "/v1/ldap/config", UNREACHABLE_DIRECTORY, **headers)).status == status


async def test_a_standby_forwards_the_request_for_advice():
    async with cluster() as two:
        standby, fields = two.nodes[1], {"assignments": "allow_all"}
        assert (await standby.ask("POST", CLIENT, fields)).status == 204
        assert "redirect_uris is empty" in (await standby.ask("POST", CLIENT, fields, **ADVICE)).json["warnings"][0]


async def test_a_relative_audit_file_returns_204(server, tmp_path, monkeypatch):
    await asyncio.to_thread(monkeypatch.chdir, tmp_path)
    async with serving(server) as http:
        response = await http.request("POST", "/v1/sys/audit/a", {"type": "file", "options": {"file_path": "a.log"}})
    assert response.status == 204
    assert "is relative" in await save(server, "sys/audit/b", type="file", options={"file_path": "b.log"})


async def test_a_client_is_warned_about_only_if_logins_would_fail(server):
    fields = {"redirect_uris": "app.immich:///cb,http://[::1]:80/,https://a.example/cb\n", "assignments": "allow_all"}
    assert not await save(server, CLIENT, **fields)
    await save(server, "identity/oidc/key/closed")
    assert "allowed_client_ids" in await save(server, f"{CLIENT}2", key="closed", **fields)


async def test_a_pasted_webhook_url_is_tried_without_a_request(server):
    """Some receivers run their command for a request with any method."""
    received = asyncio.Queue()

    async def accept(reader, writer):
        received.put_nowait(await reader.read(1))
        writer.close()

    async with await asyncio.start_server(accept, "127.0.0.1", 0) as receiver:
        url = f"\ufeff http://127.0.0.1:{receiver.sockets[0].getsockname()[1]}/hook \r\n"
        assert "were saved, but" not in await save(server, HOOK, url=url, event_types="kv*")
        assert await received.get() == b""


@pytest.fixture
def tls(tmp_path, tmp_path_factory):
    """A server's TLS context, the certificate of its CA, and that of another CA."""
    authority, other = CertificateAuthority(tmp_path), CertificateAuthority(tmp_path_factory.mktemp("other"))
    files, context = authority.issue("server"), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(files.cert, files.key)
    return context, authority.pem.read_text(), other.pem.read_text()


@pytest.mark.parametrize("is_trusted", [True, False])
async def test_the_certificate_of_a_kubernetes_host_is_verified(server, tls, is_trusted):
    context, own_ca, other_ca = tls
    await save(server, "sys/auth/kubernetes", type="kubernetes")
    async with await asyncio.start_server(lambda _, writer: writer.close(), "127.0.0.1", 0, ssl=context) as api:
        host = f"https://127.0.0.1:{api.sockets[0].getsockname()[1]}"
        ca = own_ca if is_trusted else other_ca
        warnings = await save(server, "auth/kubernetes/config", kubernetes_host=host, kubernetes_ca_cert=ca)
    assert ("connecting to kubernetes_host failed" not in warnings) is is_trusted


@pytest.mark.parametrize(("no_proxy", "is_tried"), [("", False), ("0.0.0.0/8", True)])
async def test_a_trial_does_not_bypass_a_proxy(server, monkeypatch, no_proxy, is_tried):
    monkeypatch.delenv("CAVEAU_TRY_SETTINGS")
    monkeypatch.setenv("http_proxy", NOWHERE)
    monkeypatch.setenv("no_proxy", no_proxy)
    url = NOWHERE.replace("127.0.0.1", "0.0.0.0")  # this machine, but not a loopback address
    assert ("were saved, but" in await save(server, HOOK, url=url, event_types="kv*")) is is_tried


async def test_a_reviewer_that_may_not_review_tokens(server):
    async def deny(request):
        assert (await request.json())["kind"] == "TokenReview"
        return web.json_response({"message": "cannot create tokenreviews"}, status=403)

    await save(server, "sys/auth/kubernetes", type="kubernetes")
    async with test_utils.RawTestServer(deny) as api:
        fields = {"kubernetes_host": str(api.make_url("")), "token_reviewer_jwt": "a.b.c", "disable_local_ca_jwt": True}
        assert "cannot create tokenreviews" in await save(server, "auth/kubernetes/config", **fields)


@pytest.mark.parametrize("path", ["auth/userpass/users/a", "identity/entity/name/a", "identity/group/name/a"])
async def test_a_missing_policy_is_named_only_if_the_caller_may_read_it(server, path):
    await save(server, "sys/auth/userpass", type="userpass")
    rules = {path: '"create", "update"', "sys/policies/acl/team-*": '"read"'}
    await server.policy("team-a", "\n".join(f'path "{key}" {{ capabilities = [{rules[key]}] }}' for key in rules))
    fields = {"policies": "Team-A,team-b,hidden"} | ({"password": "a"} if "userpass" in path else {})
    response = await server.call("update", path, fields, await server.token(["team-a"]), headers=ADVICE)
    assert [warning.partition(": ")[2] for warning in response.warnings] == ["the policy 'team-b' does not exist."]


async def test_an_existing_password_policy_causes_no_warning(server):
    await save(server, "sys/policies/password/Long", policy='length = 20\nrule "charset" { charset = "abc" }')
    assert "password_policy" not in await save(server, "ldap/config", password_policy="Long", **UNREACHABLE_DIRECTORY)


async def test_a_connection_is_described_only_if_the_caller_may_read_it(server):
    await server.policy("roles", 'path "database/roles/*" { capabilities = ["create"] }')
    token = await server.token(["roles"])
    assert not (await server.call("update", "database/roles/a", {"db_name": "x"}, token, headers=ADVICE)).warnings


async def test_a_role_is_compared_with_the_name_constraints_of_its_issuer(server):
    await save(server, "pki/root/generate/internal", common_name="CA", key_type="ec", permitted_dns_domains=".lan")
    assert not await save(server, "pki/roles/a", allowed_domains="lan", allow_subdomains=True)
    assert "do not allow host.com" in await save(server, "pki/roles/a", allowed_domains="com", allow_subdomains=True)
    assert "allows no name" in await save(server, "pki/roles/a", allowed_domains="a.lan")
    assert not await save(server, "pki/roles/a", allowed_domains="a.lan,192.0.2.1", allow_bare_domains=True)
    assert not await save(server, "pki/roles/a", allowed_domains="localhost")


async def test_a_pki_domain_with_an_asterisk_is_reported_only_if_it_allows_nothing(server):
    async def is_reported(domains, **fields):
        return "matches no name" in await save(server, "pki/roles/a", allowed_domains=domains, **fields)

    assert await is_reported("*.a.lan", allow_subdomains=True)
    assert not await is_reported("*.a.lan", allow_glob_domains=True)
    assert not await is_reported("*.a.lan", allow_bare_domains=True)
    assert not await is_reported("*.a.lan,a.lan", allow_subdomains=True)


async def test_an_ssh_role_that_works_causes_no_warning(server):
    await save(server, "sys/mounts/ssh/tune", max_lease_ttl="8760h")
    for fields in (
        {"allowed_users": "ann, pi", "ttl": "8760h"},
        {"allowed_users": "*"},
        {"allowed_users": "{{identity.entity.name}}", "allowed_users_template": True},
        {"allowed_users": "pi", "default_user": "{{identity.entity.name}}", "default_user_template": True},
        {"key_type": "otp"},
    ):
        assert not await save(server, "ssh/roles/a", **SSH_ROLE | {"default_user": "pi"} | fields)


async def test_an_assignment_that_works_causes_no_warning(server):
    entity, group = [(await server.call("update", f"identity/{kind}")).data["id"] for kind in ("entity", "group")]
    assert not await save(server, ASSIGNMENT, entity_ids=[entity, "*"], group_ids=[group])


@pytest.mark.parametrize(
    ("path", "fields"), [(ASSIGNMENT, {"group_ids": "x"}), ("ssh/roles/a", SSH_ROLE | {"ttl": "8760h"})]
)
async def test_advice_reveals_neither_groups_nor_the_ttl_of_a_mount(server, path, fields):
    await server.policy("writer", f'path "{path}" {{ capabilities = ["create", "update"] }}')
    assert not (await server.call("update", path, fields, await server.token(["writer"]), headers=ADVICE)).warnings


async def test_a_mysql_option_without_effect_is_reported(server, caplog):
    url = "{{username}}:{{password}}@tcp(127.0.0.1:1)/?allowNativePasswords=false"
    fields = {"plugin_name": "mysql-database-plugin", "username": "a", "password": "b", "verify_connection": False}
    assert "allowNativePasswords=false has no effect" in await save(
        server, "database/config/a", connection_url=url, **fields
    )
    assert "allowNativePasswords=false has no effect" in caplog.text


async def test_origins_that_browsers_send_cause_no_warning(server):
    assert not await save(server, "sys/config/cors", allowed_origins="https://a.example,http://[::1]:443,app://b")


async def test_acme_without_an_issuer_or_tls(server):
    await save(server, "pki/config/cluster", path="http://nas.example/v1/pki\n")
    warnings = await save(server, "pki/config/acme", enabled=True)
    assert "no default issuer" in warnings
    assert "https://" in warnings
    assert not (await server.call("update", "pki/config/acme", {"enabled": True})).warnings


async def test_a_line_ending_is_not_part_of_an_audit_file_name(server, tmp_path):
    await save(server, "sys/audit/file", type="file", options={"file_path": f"{tmp_path}/audit.log\n"})
    assert await asyncio.to_thread((tmp_path / "audit.log").exists)


@pytest.mark.parametrize(("timeout", "remaining_seconds"), [(0, 60), (60, 0)])
async def test_a_trial_that_hangs_is_a_warning(monkeypatch, timeout, remaining_seconds):
    monkeypatch.setattr(trials, "_TIMEOUT_SECONDS", timeout)
    (warning,) = await trials.run_trial(Trial("the test", asyncio.Event().wait, ()), remaining_seconds)
    assert "has not finished within 0 seconds" in warning


@pytest.mark.parametrize(("scope", "address", "is_tried"), [
    ("", "https://a.example", True), ("none", "http://127.0.0.1", False), ("loopback", "ldap://[::1]", True),
    ("loopback", "https://a.example", False), ("loopback", "", False),
])  # fmt: skip
async def test_the_environment_limits_what_is_tried(monkeypatch, scope, address, is_tried):
    async def fail():
        raise KeyError

    monkeypatch.setenv("CAVEAU_TRY_SETTINGS", scope)
    assert bool(await trials.run_trial(Trial("the test", fail, [address]))) is is_tried


@pytest.mark.parametrize("padding", [" ", "\ufeff", "\u200b"])
async def test_white_space_does_not_hide_a_denied_value(server, padding):
    rule = f'capabilities = ["create", "update"]\ndenied_parameters = {{ iam_endpoint = ["{NOWHERE}/internal*"] }}'
    await server.policy("editor", f'path "aws/config/root" {{ {rule} }}')
    token = await server.token(["editor"])
    await server.call("update", "aws/config/root", {"iam_endpoint": f"{padding}{NOWHERE}/public"}, token)
    with pytest.raises(PermissionDenied):
        await server.call("update", "aws/config/root", {"iam_endpoint": f"{padding}{NOWHERE}/internal"}, token)


async def test_a_stored_secret_is_not_tried_at_a_new_address(server):
    paths = []

    async def respond(request):
        paths.append(request.path.strip("/"))
        return web.Response(status=403)

    async with test_utils.RawTestServer(respond) as iam:
        await save(server, "aws/config/root", iam_endpoint=str(iam.make_url("/iam")), access_key="a", secret_key="b")
        await server.call("update", "aws/config/root", {"rotation_period": "3h"})  # without asking for advice
        await save(server, "aws/config/root", rotation_period="1h")
        await save(server, "aws/config/root", iam_endpoint=str(iam.make_url("/typo")), rotation_period="2h")
    assert paths == ["iam"]


@pytest.mark.parametrize("key_type", ["rsa", "any"])
async def test_acme_with_a_role_that_rejects_most_clients(server, key_type):
    await save(server, "pki/config/cluster", path=f"{NOWHERE}/v1/pki")
    await save(server, "pki/roles/home", key_type=key_type)
    warnings = await save(server, "pki/config/acme", enabled=True, default_directory_policy="role:home")
    assert ("EC keys" in warnings) is (key_type == "rsa")


@pytest.mark.parametrize(("path", "field"), [(HOOK, "url"), ("kubernetes/config", "kubernetes_host")])
async def test_a_request_does_not_time_out_during_a_trial(server, path, field):
    """The settings are committed by then, and the secret of a webhook is shown only once."""
    connections = asyncio.Queue()
    receiver = await asyncio.start_server(lambda _, writer: connections.put_nowait(writer), "127.0.0.1", 0)
    async with receiver, serving(server, max_request_duration=600) as http:
        fields = {field: f"https://127.0.0.1:{receiver.sockets[0].getsockname()[1]}"}
        fields |= {"event_types": "kv*"} if path == HOOK else {"disable_local_ca_jwt": True}
        saving = asyncio.create_task(http.request("POST", f"/v1/{path}", fields, **ADVICE))
        trial = await connections.get()  # it waits for the TLS handshake
        (connection,) = http.listener._server.connections
        connection.check_timeouts(connection.loop.time() + 3600, http.listener.config)  # as after a long stall
        trial.close()
        response = await saving
    assert response.status == 200
    assert path != HOOK or response.json["data"]["secret"]
    assert f"connecting to {field}" in response.json["warnings"][-1]


def test_the_test_fixtures_try_no_settings(monkeypatch):
    monkeypatch.delenv("CAVEAU_TRY_SETTINGS")
    with testing.Server() as server:
        url = f"{server.address}/v1/{HOOK}"
        headers = {"X-Vault-Token": server.token, **ADVICE}
        response = requests.post(url, json={"url": NOWHERE, "event_types": "kv*"}, headers=headers, timeout=60)
    assert response.json()["data"]["secret"]
    assert "were saved" not in response.text
