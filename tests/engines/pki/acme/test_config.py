import orjson
import pytest
from caveau.common.errors import InvalidRequest

from .client import Client
from .conftest import BASE

DEFAULTS = {
    "enabled": False, "allowed_issuers": ["*"], "allowed_roles": ["*"], "allow_role_ext_key_usage": False,
    "default_directory_policy": "sign-verbatim", "dns_resolver": "", "eab_policy": "not-required",
    "allowed_addresses": [], "challenge_permitted_ip_ranges": [], "challenge_excluded_ip_ranges": [], "max_ttl": 0,
}  # fmt: skip


async def test_omitted_settings_are_kept(acme):
    await acme("update", "roles/web")
    settings = {**DEFAULTS, "enabled": True, "allowed_addresses": ["10.0.0.0/8"], "dns_resolver": "[::1]:53"}
    assert (await acme("update", "config/acme", settings)).data == settings
    expected = {**settings, "default_directory_policy": "role:web", "allowed_roles": ["web"]}
    assert (
        await acme("update", "config/acme", default_directory_policy="role:web", allowed_roles="web")
    ).data == expected
    assert (await acme("read", "config/acme")).data == expected


async def test_reading_the_settings_warns_about_a_deleted_role(acme):
    await acme("update", "roles/web")
    await acme("update", "config/acme", enabled=True, allowed_roles="web")
    assert not (await acme("read", "config/acme")).warnings
    await acme("delete", "roles/web")
    assert "The role web no longer exists" in (await acme("read", "config/acme")).warnings[0]
    await acme("update", "config/acme", enabled=False)
    assert not (await acme("read", "config/acme")).warnings


@pytest.mark.parametrize(
    ("settings", "cause"),
    [
        ({"eab_policy": "x"}, "valid values are not-required"),
        ({"default_directory_policy": "x"}, "use sign-verbatim, forbid or role:NAME"),
        ({"default_directory_policy": "role:"}, "use sign-verbatim, forbid or role:NAME"),
        ({"default_directory_policy": "role:none"}, "role none does not exist"),
        ({"allowed_roles": []}, "use \\* for all"),
        ({"allowed_roles": ["none"]}, "role none does not exist"),
        ({"allowed_issuers": []}, "use \\* for all"),
        ({"allowed_issuers": ["none"]}, "unable to find PKI issuer"),
        ({"allowed_addresses": ["10.0.0"]}, "CIDR"),
        ({"challenge_permitted_ip_ranges": "10.0.0"}, "CIDR"),
        ({"challenge_excluded_ip_ranges": ["10.0.0.1", "x"]}, "CIDR"),
        ({"dns_resolver": "127.0.0.1"}, "address and port"),
        ({"dns_resolver": "ns.example:53"}, "address and port"),
        ({"dns_resolver": "127.0.0.1:0"}, "address and port"),
    ],
    ids=str,
)
async def test_invalid_settings_are_rejected(acme, settings, cause):
    with pytest.raises(InvalidRequest, match=cause):
        await acme("update", "config/acme", settings)


async def test_a_role_without_a_name_allows_nothing(acme):
    """An older version could store such a policy."""
    stored = orjson.loads(await acme.mount.view.get("config/acme"))
    raw = orjson.dumps({**stored, "default_directory_policy": "role:"})

    async def store(txn):
        txn.put("m/config/acme", raw)

    await acme.mount.store.run(store)
    client = await acme.client(place="roles/none/")
    assert client.directory["status"] == 400
    response = await client.ask("GET", client.directory_url.replace("roles/none/", ""))
    assert response.problem == "unauthorized"


async def test_enabling_requires_the_cluster_path(acme):
    await acme("update", "config/acme", enabled=False)
    await acme("update", "config/cluster", path="")
    with pytest.raises(InvalidRequest, match="path in config/cluster"):
        await acme("update", "config/acme", enabled=True)


async def test_it_can_be_turned_off_when_a_role_and_an_issuer_are_gone(acme):
    await acme("update", "roles/web")
    await acme("patch", "issuer/default", issuer_name="gone")
    await acme("update", "config/acme", allowed_roles="web", allowed_issuers="gone")
    await acme("delete", "roles/web")
    await acme("delete", "issuer/gone")
    assert not (await acme("update", "config/acme", enabled=False)).data["enabled"]
    with pytest.raises(InvalidRequest, match="role web does not exist"):
        await acme("update", "config/acme", enabled=True)


async def test_the_default_directory_follows_the_allowed_roles(acme):
    async def orderable(**settings):
        policy = (await acme("update", "config/acme", settings)).data["default_directory_policy"]
        if (await acme.transport("GET", f"{BASE}/acme/directory", b"")).status != 200:
            return policy, None
        client = await Client(acme.transport, f"{BASE}/acme/directory").start()
        await client.register()
        return policy, [name for name in ("a.example", "b.example") if (await client.order(name)).status == 201]

    for name in "ab":
        await acme("update", f"roles/{name}", allowed_domains=f"{name}.example", allow_bare_domains=True)
    everything = "sign-verbatim", ["a.example", "b.example"]
    assert await orderable(allowed_roles="a") == ("role:a", ["a.example"])
    assert await orderable(allowed_roles="b") == ("role:b", ["b.example"])
    assert await orderable(allowed_roles="a,b") == ("forbid", None)
    assert await orderable(allowed_roles="*") == everything
    assert await orderable(allowed_roles="a", default_directory_policy="sign-verbatim") == everything
    assert await orderable(allowed_roles="b") == everything
    assert await orderable(default_directory_policy="") == ("role:b", ["b.example"])
