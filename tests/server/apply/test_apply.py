"""The user-visible behaviour of declarative configuration."""

from pathlib import Path

import pytest
from caveau.common.errors import InvalidRequest
from caveau.engines.cubbyhole import Cubbyhole
from caveau.server.apply.api import ApiError
from caveau.server.mounts.mounts import MountEntry
from caveau.tests.server.harness import Server, enable

from .applying import ApplyHarness, Stopped

PEOPLE = """
sys/auth/userpass:
  type: userpass
sys/policies/acl/shop:
  policy: path "shop/data/*" { capabilities = ["read"] }
auth/userpass/users/ann:
  password: hunter2
  token_policies: shop
  token_ttl: 1h
identity/entity/name/ann:
  metadata: {team: web}
identity/entity-alias:
  - name: ann
    canonical_id: ${identity/entity/name/ann.id}
    mount_accessor: ${sys/auth/userpass.accessor}
identity/group/name/admins:
  policies: [shop]
  member_entity_ids: ["${identity/entity/name/ann.id}"]
sys/quotas/rate-limit/all:
  rate: 1000
"""
SECRETS = """
"sys/mounts/shop" {
  type   = "kv-v2"
  config { max_lease_ttl = "24h" }
}
"shop/db" {
  user     = "app"
  password = "correct horse"
}
"""
CA = """
sys/mounts/ca: {type: pki}
ca/root/generate/internal: {common_name: Home, issuer_name: home}
"""


async def log_in(home: ApplyHarness, password: str) -> list[str]:
    response = await home.server.call("update", "auth/userpass/login/ann", {"password": password}, token="")
    return response.auth["policies"]


async def test_a_new_server_gets_everything_in_the_files(home: ApplyHarness):
    home.file("people.yaml", PEOPLE).file("secrets.hcl", SECRETS)
    assert len(await home.apply()) == 9
    assert await log_in(home, "hunter2") == ["default", "shop"]
    assert (await home.read("shop/data/db"))["data"] == {"user": "app", "password": "correct horse"}


async def test_the_second_run_changes_nothing(home: ApplyHarness):
    home.file("people.yaml", PEOPLE).file("secrets.hcl", SECRETS)
    await home.apply()
    assert await home.plan() == []
    assert await home.apply() == []


async def test_manual_drift_is_shown_and_corrected(home: ApplyHarness):
    home.file("people.yaml", PEOPLE).file("secrets.hcl", SECRETS)
    await home.apply()
    await home.server.call("update", "auth/userpass/users/ann", {"token_ttl": "5h"})
    await home.server.call("update", "shop/data/db", {"data": {"user": "eve"}})
    await home.server.call("delete", "sys/policies/acl/shop")
    expected = [
        "create sys/policies/acl/shop",
        "update auth/userpass/users/ann: token_ttl",
        "update shop/db: password, user",
    ]
    assert sorted(await home.plan()) == expected
    assert sorted(await home.apply()) == expected
    assert await home.plan() == []


async def test_a_password_that_ann_has_changed_stays_when_the_files_change_her_policies(home: ApplyHarness):
    ann = "sys/auth/userpass: {type: userpass}\nauth/userpass/users/ann: {password: hunter2, token_policies: %s}"
    await home.file("ann.yaml", ann % "shop").apply()
    await home.server.call("update", "auth/userpass/users/ann/password", {"password": "her own"})
    assert await home.file("ann.yaml", ann % "web").apply() == ["update auth/userpass/users/ann: token_policies"]
    assert set(await log_in(home, "her own")) == {"default", "web"}
    assert await home.plan() == []


@pytest.mark.parametrize(("before", "after"), [("{id: '0123'}", "{id: '123'}"), ("{repo: [Shop]}", "{repo: [shop]}")])
async def test_bound_claims_are_compared_exactly(home: ApplyHarness, before: str, after: str):
    role = "sys/auth/jwt: {type: jwt}\nauth/jwt/role/ci: {role_type: jwt, user_claim: sub, bound_claims: %s}"
    await home.file("jwt.yaml", role % before).apply()
    assert await home.file("jwt.yaml", role % after).apply() == ["update auth/jwt/role/ci: bound_claims"]
    assert await home.plan() == []


async def test_undeclared_restrictions_are_kept_when_another_field_changes(home: ApplyHarness):
    role = "sys/mounts/ssh: {type: ssh}\nssh/roles/ci: {key_type: ca, allow_user_certificates: true, ttl: %s}"
    await home.file("ssh.yaml", role % "1h").apply()
    limits = {"allowed_extensions": "permit-pty", "allowed_users": "ci", "max_ttl": 7200}
    await home.server.call("update", "ssh/roles/ci", {"key_type": "ca", "allow_user_certificates": True, **limits})
    assert await home.file("ssh.yaml", role % "30m").apply() == ["update ssh/roles/ci: ttl"]
    assert (await home.read("ssh/roles/ci") or {}).items() >= {**limits, "ttl": 1800}.items()


async def test_an_mfa_method_keeps_its_attempt_limit(home: ApplyHarness):
    method = "identity/mfa/method/totp: [{method_name: phone, issuer: %s}]"
    await home.file("mfa.yaml", method % "Home").apply()
    (id,) = await home.list("identity/mfa/method/totp")
    limit = {"method_name": "phone", "issuer": "Home", "max_validation_attempts": 2}
    await home.server.call("update", f"identity/mfa/method/totp/{id}", limit)
    assert await home.file("mfa.yaml", method % "Shop").apply() == ["update identity/mfa/method/totp phone: issuer"]
    config = await home.read(f"identity/mfa/method/totp/{id}") or {}
    assert (config["issuer"], config["max_validation_attempts"]) == ("Shop", 2)


async def test_requests_are_still_audited_if_a_changed_device_is_rejected(home: ApplyHarness, tmp_path: Path):
    device = "sys/audit/file: {type: file, options: {file_path: %s}}"
    await home.file("audit.yaml", device % (tmp_path / "audit.log")).apply()
    with pytest.raises(ApiError):
        await home.file("audit.yaml", device % tmp_path).apply()
    assert (await home.read("sys/audit") or {})["file/"]["options"]["file_path"] == str(tmp_path / "audit.log")


async def test_a_new_password_in_the_files_is_noticed(home: ApplyHarness):
    home.file("people.yaml", PEOPLE)
    await home.apply()
    home.file("people.yaml", PEOPLE.replace("hunter2", "hunter3"))
    assert await home.apply() == ["update auth/userpass/users/ann: password"]
    assert await log_in(home, "hunter3")
    assert await home.plan() == []


async def test_no_state_is_kept_for_deleted_objects(home: ApplyHarness):
    home.file("people.yaml", PEOPLE).file("owned.yaml", "owns: auth/userpass/users")
    await home.apply()
    ann = 'auth/userpass/users/ann: {password: "%s"}'
    without = PEOPLE[: PEOPLE.index("auth/userpass/users/ann")] + PEOPLE[PEOPLE.index("identity/entity/name") :]
    assert await home.file("people.yaml", without).apply() == ["delete auth/userpass/users/ann"]
    await home.server.call("update", "auth/userpass/users/ann", {"password": "eve", "token_policies": "shop"})
    assert await home.file("ann.yaml", ann % "hunter2").apply() == ["update auth/userpass/users/ann: password"]
    assert await log_in(home, "hunter2")


async def test_deleting_an_entity_revokes_its_tokens(home: ApplyHarness):
    await home.file("people.yaml", PEOPLE).file("owned.yaml", "owns: identity/entity/name").apply()
    login = await home.server.call("update", "auth/userpass/login/ann", {"password": "hunter2"}, token="")
    without = PEOPLE[: PEOPLE.index("identity/entity/name")]
    assert await home.file("people.yaml", without).apply() == ["delete identity/entity/name/ann"]
    assert not await home.server.alive(login.auth["client_token"])


async def test_secrets_that_require_check_and_set(home: ApplyHarness):
    home.file("a.yaml", "sys/mounts/kv: {type: kv-v2}\nkv/config: {cas_required: true}\nkv/a: {b: 1}")
    await home.apply()
    assert await home.file("a.yaml", "kv/a: {b: 2}").apply() == ["update kv/a: b"]
    await home.server.call("delete", "kv/data/a")
    assert await home.apply() == ["create kv/a"]
    assert (await home.read("kv/data/a"))["metadata"]["version"] == 3


async def test_a_mount_type_alias_is_not_a_change(home: ApplyHarness):
    assert await home.file("a.yaml", "sys/mounts/old: {type: generic}\nold/a: {b: 1}").apply()
    for name in ("generic", "kv", "kv-v1"):
        assert await home.file("a.yaml", f"sys/mounts/old: {{type: {name}}}\nold/a: {{b: 1}}").plan() == []


async def test_undeclared_objects_are_kept(home: ApplyHarness):
    home.file("secrets.hcl", SECRETS)
    await home.apply()
    await home.server.call("update", "shop/data/other", {"data": {"a": "b"}})
    assert await home.plan() == []


async def test_a_role_whose_name_differs_only_in_case_is_undeclared(home: ApplyHarness):
    role = "{key_type: ca, allow_host_certificates: true}"
    home.file("ssh.yaml", f"sys/mounts/ssh: {{type: ssh}}\nssh/roles/ci: {role}\nowns: [ssh, auth/userpass]")
    home.file("people.yaml", "sys/auth/userpass: {type: userpass}\nauth/userpass/users/Ann: {password: x}")
    await home.apply()
    await home.server.call("update", "ssh/roles/CI", {"key_type": "ca", "allow_host_certificates": True})
    assert await home.plan() == ["delete ssh/roles/CI"]


async def test_undeclared_objects_under_an_owned_path_are_deleted(home: ApplyHarness):
    home.file("secrets.hcl", SECRETS).file("people.yaml", PEOPLE)
    home.file("owned.yaml", "owns: [shop, sys/policies/acl, auth/userpass]")
    await home.apply()
    await home.server.call("update", "shop/data/old/db", {"data": {"a": "b"}})
    await home.server.policy("old", 'path "x" {}')
    await home.server.call("update", "auth/userpass/users/eve", {"password": "x"})
    expected = ["delete auth/userpass/users/eve", "delete shop/old/db", "delete sys/policies/acl/old"]
    assert sorted(await home.plan()) == expected
    assert sorted(await home.apply()) == expected
    assert await home.plan() == []


async def test_a_path_with_several_kinds_of_objects_can_be_owned(home: ApplyHarness):
    await home.server.call("update", "sys/quotas/rate-limit/old", {"rate": 1000})
    await home.server.call("update", "sys/quotas/lease-count/old", {"max_leases": 1000})
    home.file("owned.yaml", "owns: sys/quotas")
    assert await home.plan() == ["delete sys/quotas/lease-count/old", "delete sys/quotas/rate-limit/old"]


async def test_builtin_mounts_are_not_deleted(home: ApplyHarness):
    """Vault 2 has a built-in mount that Caveau does not have."""
    home.server.core.core_engines["agent_registry"] = Cubbyhole
    await enable(home.server.tenant, MountEntry.new("agent-registry/", "agent_registry"))
    home.file("owned.yaml", "owns: sys/mounts")
    assert await home.plan() == []


@pytest.mark.parametrize("kept", [0, 86400])
async def test_what_each_deletion_loses(tmp_path: Path, kept: float):
    """If a deletion would lose anything, the directory watcher delays it or leaves it to an operator."""
    server = await Server(keep_deleted_for=kept).start(("kv-v1", "kv-v2", "transit", "totp", "pki"))
    for path, fields in {
        "sys/auth/userpass": {"type": "userpass"}, "auth/userpass/users/ann": {"password": "x"},
        "kv-v1/a": {"a": "b"}, "kv-v2/data/a": {"data": {"a": "b"}}, "transit/keys/a": {}, "pki/roles/a": {},
        "totp/keys/a": {"generate": True, "issuer": "a", "account_name": "a"}, "sys/namespaces/a": {},
        "identity/entity/name/a": {}, "sys/policies/acl/a": {"policy": 'path "x" {}'},
    }.items():  # fmt: skip
        await server.call("update", path, fields)
    owned = (
        "sys/mounts, sys/auth, auth/userpass, kv-v1, kv-v2, transit, totp, pki, sys/namespaces, identity/entity/name"
    )
    home = ApplyHarness(server, tmp_path).file("a.yaml", f"owns: [{owned}, sys/policies/acl]")
    mount = "details" if kept else "data"
    assert await home.losses() == {
        "sys/policies/acl/a": "nothing", "pki/roles/a": "nothing",
        "auth/userpass/users/ann": "details", "identity/entity/name/a": "details", "kv-v2/a": "details",
        "kv-v1/a": "data", "transit/keys/a": "data", "totp/keys/a": "data", "sys/namespaces/a": "data",
        "sys/auth/userpass": mount,
        **{f"sys/mounts/{name}": mount for name in ("kv-v1", "kv-v2", "transit", "totp", "pki")},
    }  # fmt: skip


@pytest.mark.slow
async def test_a_run_that_is_interrupted_anywhere_can_be_repeated(tmp_path: Path):
    for last in range(100):
        home = ApplyHarness(await Server().start(), tmp_path)
        home.file("people.yaml", PEOPLE).file("secrets.hcl", SECRETS).file("ca.yaml", CA)
        try:
            await home.apply(last)
        except Stopped:
            await home.apply()
        else:
            break
        assert await home.plan() == []
        assert await log_in(home, "hunter2") == ["default", "shop"]
        assert len(await home.list("ca/issuers")) == 1
    assert 10 < last < 100


async def test_the_same_files_serve_several_environments(home: ApplyHarness):
    home.file(
        "a.yaml",
        'variables: {env: test}\nsys/mounts/kv: {type: kv}\nkv/${env}/db: {host: "db.${env}", price: "$${env}"}',
    )
    await home.apply()
    await home.apply(env="production")
    assert await home.read("kv/test/db") == {"host": "db.test", "price": "${env}"}
    assert (await home.read("kv/production/db"))["host"] == "db.production"


async def test_a_rejection_names_the_file_and_the_rest_is_applied(home: ApplyHarness):
    home.file("a.yaml", "sys/mounts/kv: {type: kv}\nsys/mounts/no: {type: nothing}\nkv/a: {b: c}")
    with pytest.raises(ApiError, match=r"sys/mounts/no \(a.yaml:2\): .*nothing"):
        await home.apply()
    assert await home.read("kv/a") == {"b": "c"}


async def test_a_secret_that_is_only_on_the_server_is_not_removed(home: ApplyHarness):
    config = {"kubernetes_host": "https://127.0.0.1:1", "token_reviewer_jwt": "a.b.c", "disable_local_ca_jwt": True}
    await home.server.call("update", "sys/auth/kubernetes", {"type": "kubernetes"})
    await home.server.call("update", "auth/kubernetes/config", config)
    home.file("cluster.yaml", "auth/kubernetes/config: {kubernetes_host: 'https://127.0.0.1:2'}")
    with pytest.raises(ApiError, match="would remove the object's token_reviewer_jwt"):
        await home.apply()
    assert (await home.server.call("read", "auth/kubernetes/config")).data["token_reviewer_jwt_set"]


async def test_an_unnamed_root_ca_is_named_instead_of_duplicated(home: ApplyHarness):
    await home.file("a.yaml", "sys/mounts/ca: {type: pki}").apply()
    root = {"common_name": "Home", "key_type": "ec", "not_after": "9999-12-31T23:59:59Z"}
    await home.server.call("update", "ca/root/generate/internal", root)
    settings = {"usage": "read-only,issuing-certificates", "ocsp_servers": ["http://ocsp.example"]}
    await home.server.call("update", "ca/issuer/default", settings)
    before = await home.read("ca/issuer/default")

    def declare(**changes):
        fields = {"common_name": "Home", "key_type": "ec", "issuer_name": "home", **changes}
        return home.file("b.yaml", f"ca/root/generate/internal: {fields}")

    for other in ({"common_name": "Work"}, {"key_type": "rsa"}, {"key_bits": 384}, {"permitted_dns_domains": "a.b"}):
        assert await declare(**other).plan() == ["create ca/root/generate/internal"]
    assert await declare().apply() == ["update ca/root/generate/internal: issuer_name"]
    assert await home.read("ca/issuer/home") == {**before, "issuer_name": "home"}
    assert len(await home.list("ca/issuers")) == 1
    assert await home.plan() == []
    assert await declare(issuer_name="next").apply() == ["create ca/root/generate/internal"]
    assert len(await home.list("ca/issuers")) == 2


async def test_a_root_ca_in_a_new_mount_needs_no_permission_to_list_issuers(home: ApplyHarness):
    paths = ("sys/*", "ca/issuer/home", "ca/root/generate/internal")
    policy = "".join(f'path "{path}" {{ capabilities = ["create", "read", "update", "sudo"] }}\n' for path in paths)
    await home.server.call("update", "sys/policies/acl/ca", {"policy": policy})
    home.server.root = await home.server.token(["ca"])
    home.file("a.yaml", "sys/mounts/ca: {type: pki}")
    home.file("b.yaml", "ca/root/generate/internal: {common_name: Home, key_type: ec, issuer_name: home}")
    assert await home.apply() == ["create sys/mounts/ca", "create ca/root/generate/internal"]


async def test_a_ca_is_imported_once(home: ApplyHarness):
    await home.file("a.yaml", "sys/mounts/ca: {type: pki}").apply()
    generated = await home.server.call("update", "ca/root/generate/exported", {"common_name": "Home", "key_type": "ec"})
    pem = f"{generated.data['private_key']}\n{generated.data['certificate']}\n"
    home.file("b.yaml", "sys/mounts/web: {type: pki}\nweb/config/ca: {pem_bundle: '@ca.pem'}").file("ca.pem", pem)
    assert await home.apply() == ["create sys/mounts/web", "create web/config/ca"]
    assert await home.plan() == []
    assert (await home.read("web/issuer/default"))["certificate"].strip() == generated.data["certificate"].strip()


@pytest.mark.parametrize(("mount", "path", "before", "after"), [
    ("totp", "keys/ann", "{generate: true, issuer: Home, account_name: ann}",
     "{generate: true, issuer: House, account_name: ann}"),
    ("ssh", "config/ca", "{key_type: ed25519}", "{key_type: ec}"),
])  # fmt: skip
async def test_a_generated_key_is_not_replaced(home: ApplyHarness, mount, path, before, after):
    await home.file("a.yaml", f"sys/mounts/m: {{type: {mount}}}").file("b.yaml", f"m/{path}: {before}").apply()
    stored = await home.server.plain()
    assert await home.file("b.yaml", f"m/{path}: {after}").apply() == []
    assert await home.server.plain() == stored


async def test_missing_permission_to_compare_passwords_is_reported(home: ApplyHarness):
    await home.file("people.yaml", PEOPLE).apply()
    await home.server.policy("few", 'path "*" { capabilities = ["read", "list", "sudo"] }')
    home.server.root = await home.server.token(["few"])
    with pytest.raises(ApiError, match=r"^sys/applied/compare: "):
        await home.plan()


async def test_a_command_path_is_rejected(home: ApplyHarness):
    home.file("a.yaml", "sys/mounts/ca: {type: pki}")
    await home.apply()
    with pytest.raises(ApiError, match=r"ca/intermediate/generate/internal .*it is an operation and not an object"):
        await home.file("b.yaml", "ca/intermediate/generate/internal: {common_name: Home}").apply()


async def test_a_mount_keeps_its_type(home: ApplyHarness):
    await home.file("a.yaml", "sys/mounts/a: {type: kv}\na/b: {c: d}").apply()
    with pytest.raises(ApiError, match="the existing mount has type kv"):
        await home.file("a.yaml", "sys/mounts/a: {type: pki}").apply()
    assert await home.read("a/b") == {"c": "d"}
    with pytest.raises(InvalidRequest):
        await home.server.call("read", "sys/mounts/c")
