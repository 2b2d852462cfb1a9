"""The public address, and the URLs that follow it."""

import pytest
from caveau.common.errors import InvalidRequest, NotFound, PermissionDenied
from caveau.tests.server.harness import Server
from cryptography import x509

PATH, ADDRESS = "sys/config/address", "https://vault.example.com/sub"
PROVIDER = "identity/oidc/provider/default"


@pytest.fixture
async def server():
    server = await Server(api_addr="https://node1:8200").start(("pki",))
    await server.call("update", PATH, {"address": f"{ADDRESS}/", "metadata": {"a": "b"}})
    yield server
    await server.core.stop()


async def test_links_can_fall_back_on_api_addr(server):
    await server.call("delete", PATH)
    response = await server.call("read", "sys/internal/ui/address", token="")
    assert response.data == {"address": "", "api_addr": "https://node1:8200"}


async def test_a_rename_is_stored_and_keeps_the_old_name(server):
    assert not (await server.call("update", PATH, {"other_names": []})).warnings
    assert ADDRESS in (await server.call("update", PATH, {"address": "https://[fd00::1]:8200"})).warnings[0]
    await server.seal()
    await server.unseal()
    data = (await server.call("read", PATH)).data
    assert data == {"address": "https://[fd00::1]:8200", "other_names": ("vault.example.com",), "metadata": {"a": "b"}}


async def test_anyone_reads_the_url_but_the_settings_need_sudo(server):
    assert (await server.call("read", "sys/internal/ui/address", token="")).data == {"address": ADDRESS}
    await server.policy("most", 'path "sys/*" { capabilities = ["create", "read", "update", "delete"] }')
    for operation in ("read", "update", "delete"):
        with pytest.raises(PermissionDenied):
            await server.call(operation, PATH, {}, await server.token(["most"]))


async def test_invalid_settings_are_rejected(server):
    urls = ["", "vault.lan", "javascript://a", "https://u@a", "https://a?b", "https://a/#b", "https://a:0", "https://ä",
            "https://a:65536", "https://a/../b", "https://a/$(b)", "https://*.a", "https://[a]", "https://[1.2.3.4]",
            "https://a..b", "https://1.2.3.400", "https://[fe80::1%a]", "https://a" + "/b" * 300]  # fmt: skip
    others = [{"other_names": ["*.lan"]}, {"other_names": ["a"] * 101}, {"metadata": {"a": "b" * 70_000}}]
    for body in [*({"address": url} for url in urls), *others]:
        with pytest.raises(InvalidRequest):
            await server.call("update", PATH, body)


async def test_the_issuer_is_explicit_or_the_public_address_or_that_of_the_node(server):
    async def issuer():
        return (await server.call("read", PROVIDER)).data["issuer"].removesuffix(f"/v1/{PROVIDER}")

    assert await issuer() == ADDRESS
    await server.call("update", PROVIDER, {"issuer": "https://login.example"})
    assert await issuer() == "https://login.example"
    await server.call("update", PROVIDER, {"issuer": ""})
    await server.call("delete", PATH)
    assert await issuer() == "https://node1:8200"
    with pytest.raises(NotFound):
        await server.call("read", PATH)


async def test_a_new_ca_warns_of_missing_urls_only_if_certificates_get_none(server):
    async def warns():
        response = await server.call("update", "pki/root/generate/internal", {"common_name": "CA", "key_type": "ec"})
        return any("(AIA)" in warning for warning in response.warnings or ())

    assert not await warns()
    await server.call("update", "pki/config/urls", {"issuing_certificates": []})
    assert await warns()
    await server.call("update", "pki/config/urls", {"ocsp_servers": [f"{ADDRESS}/v1/pki/ocsp"]})
    assert not await warns()


async def test_exclude_urls_applies_to_a_root_but_not_to_its_certificates(server):
    async def has_urls(path, **fields):
        pem = (await server.call("update", path, {"common_name": "a", **fields})).data["certificate"]
        return ADDRESS.encode() in x509.load_pem_x509_certificate(pem.encode()).tbs_certificate_bytes

    assert not await has_urls("pki/root/generate/internal", key_type="ec", exclude_urls=True)
    await server.call("update", "pki/roles/any", {"allow_any_name": True, "key_type": "ec", "ttl": "1h"})
    assert await has_urls("pki/issue/any")
    assert await has_urls("pki/root/generate/internal", key_type="ec")


async def test_acme_and_crl_urls_follow_unless_they_are_explicit(server):
    async def crl_urls():
        pem = (await server.call("update", "pki/issue/any", {"common_name": "a"})).data["certificate"]
        values = [extension.value for extension in x509.load_pem_x509_certificate(pem.encode()).extensions]
        return [value[0].full_name[0].value for value in values if isinstance(value, x509.CRLDistributionPoints)]

    await server.call("update", "pki/root/generate/internal", {"common_name": "CA", "key_type": "ec"})
    await server.call("update", "pki/roles/any", {"allow_any_name": True, "key_type": "ec", "ttl": "1h"})
    await server.call("update", "pki/config/acme", {"enabled": True})
    assert (
        f"{ADDRESS}/v1/pki/acme/new-order" in (await server.call("read", "pki/acme/directory", token="")).body.decode()
    )
    (url,) = await crl_urls()
    x509.load_der_x509_crl((await server.call("read", url.removeprefix(f"{ADDRESS}/v1/"), token="")).body)

    await server.call("update", "pki/config/cluster", {"path": "https://ca.example/v1/pki"})
    await server.call("update", "pki/config/urls", {"crl_distribution_points": ""})
    assert (
        "https://ca.example/v1/pki/acme/" in (await server.call("read", "pki/acme/directory", token="")).body.decode()
    )
    assert await crl_urls() == []


async def test_a_mount_in_a_namespace_has_its_own_url(server):
    await server.call("update", "sys/namespaces/team")
    await server.call("update", "team/sys/mounts/ca", {"type": "pki"})
    assert (await server.call("read", "team/ca/config/cluster")).data["default_path"] == f"{ADDRESS}/v1/team/ca"
