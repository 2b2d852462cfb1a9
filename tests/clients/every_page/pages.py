"""The fixture of each route of the web UI: a server with two objects of every kind, and their addresses."""

from caveau.tests.support.api import Api

# A route that ends in a slash has a path. Each tuple has objects of one kind, and NAME stands for an ID.
ADDRESSES = {
    **dict.fromkeys(("account", "applications", "audit", "certificates", "cluster", "encryption", "engines"), ()),
    **dict.fromkeys(("import", "machines", "people", "policies", "seal", "secrets", "setup", "share"), ()),
    **dict.fromkeys(("snapshots", "start", "tokens"), ()),
    "applications/": [("wiki", "chat")],
    "approve/": [("{request_a}", "{request_b}")],
    "authority/": [("pki/", "pki2/")],
    "deleted/": [("secret/", "team/")],
    "encryption/": [("transit/first", "transit/second")],
    "engines/": [
        ("secret/secret/", "secret/team/"),
        ("secret/totp/", "secret/ssh/"),
        ("auth/userpass/", "auth/approle/"),
    ],
    "entity/": [("{ann}", "{bob}")],
    "group/": [("{adults}", "{children}")],
    "machines/": [("approle/nas", "approle/router")],
    "new-authority/": [("a.example", "b.example")],
    "policies/": [("first", "second")],
    "secrets/": [("secret/wifi", "secret/bank"), ("secret/shop/", "team/")],
    "setup/": [("machine", "ssh"), ("database", "certificates"), ("application", "restore")],
    "share/": [("secret/wifi", "secret/bank")],
}
PAIRS = [(route + first, route + second) for route, pairs in ADDRESSES.items() for first, second in pairs]
PAGES = (
    [route for route in ADDRESSES if not route.endswith("/")]
    + [
        address
        for pair in PAIRS
        if not pair[0].startswith("encryption/")  # the same page as without a key
        for address in (pair if pair[0].startswith(("engines/", "setup/")) else pair[:1])
    ]
)

_HELD = """path "secret/data/*" {
  capabilities = ["read"]
  control_group { factor "adults" { identity { group_names = ["adults"] } } }
}"""


def fill(api: Api) -> dict[str, str]:
    """Create the objects. Return their IDs by name, and the logins ``token`` (an administrator) and ``approver``."""
    ids = {}
    api.policy("admin", {"*": ["create", "read", "update", "patch", "delete", "list", "scan", "sudo"]})
    ids["token"] = api.log_in("admin", token_policies="admin")["client_token"]
    api.write("sys/auth/approle", {"type": "approle"})
    for path, kind in {
        "team": "kv-v2",
        "pki": "pki",
        "pki2": "pki",
        **{each: each for each in ("totp", "ssh", "transit")},
    }.items():
        api.write(
            f"sys/mounts/{path}", {"type": kind, "description": f"The {path}", "config": {"max_lease_ttl": "87600h"}}
        )
    for path in ("secret/data/wifi", "secret/data/bank", "secret/data/shop/db", "team/data/door"):
        api.write(path, {"data": {"username": path, "url": "https://a.example"}})
    for mount in ("secret", "team"):
        api.write(f"{mount}/data/old-{mount}", {"data": {"a": "b"}})
        api.require("DELETE", f"{mount}/metadata/old-{mount}")
    for mount in ("pki", "pki2"):
        api.write(f"{mount}/root/generate/internal", {"common_name": mount, "key_type": "ec", "ttl": "43800h"})
        api.write(
            f"{mount}/roles/{mount}-web",
            {"allowed_domains": "a.lan", "allow_subdomains": True, "max_ttl": "720h", "key_type": "ec"},
        )
    api.write("totp/keys/mail", {"key": "JBSWY3DPEHPK3PXP"})
    api.write("ssh/roles/ops", {"key_type": "ca", "allow_user_certificates": True})
    for name in ("first", "second"):
        api.policy(name, {f"secret/data/{name}": ["read"]})
        api.write(f"transit/keys/{name}")
        api.write(f"transit/keys/{name}/rotate")
    api.write("sys/policies/acl/held", {"policy": _HELD})
    for user, group, secret, request in ("ann", "adults", "wifi", "a"), ("bob", "children", "bank", "b"):
        login = api.log_in(user, token_policies="held")
        ids[user] = login["entity_id"]
        ids.setdefault("approver", login["client_token"])
        api.write(
            f"identity/entity/id/{ids[user]}",
            {"name": user, "metadata": {"name": user.title(), "email": f"{user}@a.example"}},
        )
        ids[group] = api.write("identity/group", {"name": group, "member_entity_ids": [ids[user]]}).data["id"]
        held = api.require("GET", f"secret/data/{secret}", token=login["client_token"])
        ids[f"request_{request}"] = held.body["wrap_info"]["accessor"]
    for name, group in ("wiki", "adults"), ("chat", "children"):
        api.write(f"identity/oidc/assignment/app-{name}", {"group_ids": [ids[group]]})
        client = {"redirect_uris": [f"https://{name}.a.example/callback"], "assignments": [f"app-{name}"]}
        api.write(f"identity/oidc/client/{name}", client)
    for name in ("nas", "router"):
        api.write("identity/machine", {"name": name, "grants": {f"secret/{name}/": "reader"}})
        # Without a second constraint, a role's bind_secret_id cannot be cleared.
        api.write(f"auth/approle/role/{name}", {"secret_id_bound_cidrs": "127.0.0.0/8"})
    return ids
