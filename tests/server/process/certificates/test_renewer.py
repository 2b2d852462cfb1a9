"""A listener gets its certificate from a pki mount on its own server, and renews it in time."""

import asyncio
import contextlib
import dataclasses
import errno
import functools
import ipaddress
import os
import re
import ssl

import pytest
from caveau.server.audit.broker import AuditFailed
from caveau.server.config import ConfigError, ListenerConfig, StorageConfig
from caveau.server.config.acme import with_cert_paths
from caveau.server.process.certificates import mount
from caveau.server.process.certificates.pair import CertificatePair, load_or_create_pair
from caveau.server.process.certificates.renewer import CertificateRenewer
from caveau.tests.server.audit.conftest import AuditedServer
from caveau.tests.server.harness import Server
from caveau.tests.server.sockets import serving
from cryptography import x509
from cryptography.x509.verification import PolicyBuilder, Store

DAY = 86400


def config(directory, *names: str) -> ListenerConfig:
    storage = StorageConfig(type="sqlite", options={"path": str(directory / "caveau.db")})
    listener = ListenerConfig(
        address="127.0.0.1:0",
        origin="f:1",
        tls_acme_domains=names or ("a.example", "127.0.0.1"),
        tls_acme_ca_directory="pki/",
    )
    return with_cert_paths(listener, storage)


async def served_certificate(listener) -> x509.Certificate:
    """Connect to the listener and return the certificate that it presents."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    host, port = listener.address.rsplit(":", 1)
    _, writer = await asyncio.open_connection(host, int(port), ssl=context)
    raw = writer.get_extra_info("ssl_object").getpeercert(binary_form=True)
    writer.close()
    return x509.load_der_x509_certificate(raw)


@pytest.fixture
async def server():
    server = await Server().start(("pki",))
    yield server
    await server.core.stop()


async def generate_root(server) -> x509.Certificate:
    """Generate a root CA in the pki mount and return its certificate."""
    await server.call("update", "sys/mounts/pki/tune", {"max_lease_ttl": "87600h"})
    response = await server.call(
        "update", "pki/root/generate/internal", {"common_name": "R", "ttl": "87600h", "key_type": "ec"}
    )
    return x509.load_pem_x509_certificate(response.data["certificate"].encode())


async def test_issuance_and_renewal_from_the_first_start(server, tmp_path):
    settings, renewals = config(tmp_path), []
    temporary = await asyncio.to_thread(load_or_create_pair, settings)
    async with serving(settings) as listener:
        renewer = CertificateRenewer(server.core, listener, functools.partial(renewals.append, 1), asyncio.Lock())
        assert await renewer.renew_if_due() > 0  # There is no issuer yet.
        assert await served_certificate(listener) == temporary.certificate
        ca = await generate_root(server)
        assert await renewer.renew_if_due() > 0
        first = await served_certificate(listener)
        first.verify_directly_issued_by(ca)
        policy = PolicyBuilder().store(Store([ca])).time(first.not_valid_before_utc)
        policy.build_server_verifier(x509.DNSName("a.example")).verify(first, [])
        server.clock.advance(19 * DAY)
        assert await renewer.renew_if_due() > 0
        assert await served_certificate(listener) == first
        server.clock.advance(2 * DAY)
        await server.seal()
        assert await renewer.renew_if_due() > 0  # The current certificate stays in use until the server is unsealed.
        assert await served_certificate(listener) == first
        await server.unseal()
        assert await renewer.renew_if_due() > 0
        second = await served_certificate(listener)
        assert second.not_valid_after_utc > first.not_valid_after_utc
        assert len(renewals) == 2
    # As after a restart, while still sealed.
    assert (await asyncio.to_thread(load_or_create_pair, settings)).certificate == second


@contextlib.asynccontextmanager
async def with_renewer(server, directory, *names):
    """Yield a listener and its certificate renewer."""
    settings = config(directory, *names)
    await asyncio.to_thread(load_or_create_pair, settings)
    async with serving(settings) as listener:
        yield listener, CertificateRenewer(server.core, listener, lambda: None, asyncio.Lock())


async def test_a_new_certificate_is_issued_when_the_ca_was_recreated(server, tmp_path):
    """Users who recreate their CA install the new root, and would otherwise be unable to reach the server for weeks."""
    first = await generate_root(server)
    async with with_renewer(server, tmp_path) as (listener, renewer):
        await renewer.renew_if_due()
        before = await served_certificate(listener)
        await generate_root(server)  # The old root still exists.
        await renewer.renew_if_due()
        assert await served_certificate(listener) == before
        await server.call("delete", "pki/root")
        await renewer.renew_if_due()  # The certificate is kept until there is a new root.
        assert await served_certificate(listener) == before
        second = await generate_root(server)
        assert second != first
        await renewer.renew_if_due()
        (await served_certificate(listener)).verify_directly_issued_by(second)
        await server.call("delete", "sys/mounts/pki")
        assert await renewer.renew_if_due() > 0
        await server.call("update", "sys/mounts/pki", {"type": "pki"})
        third = await generate_root(server)
        await renewer.renew_if_due()
        (await served_certificate(listener)).verify_directly_issued_by(third)


async def test_another_certificate_when_it_was_revoked(server, tmp_path):
    await generate_root(server)
    async with with_renewer(server, tmp_path) as (listener, renewer):
        await renewer.renew_if_due()
        first = await served_certificate(listener)
        await server.call("update", "pki/revoke", {"serial_number": f"{first.serial_number:x}"})
        await renewer.renew_if_due()
        second = await served_certificate(listener)
        assert second != first
        await renewer.renew_if_due()
        assert await served_certificate(listener) == second


async def test_another_certificate_when_its_issuer_was_revoked_but_not_when_there_is_only_a_new_default(
    server, tmp_path
):
    await generate_root(server)
    async with with_renewer(server, tmp_path) as (listener, renewer):
        await renewer.renew_if_due()
        first, old = await served_certificate(listener), (await server.call("read", "pki/config/issuers")).data
        await server.call("update", "pki/root/rotate/internal", {"common_name": "Next", "key_type": "ec"})
        await server.call("update", "pki/root/replace")
        await renewer.renew_if_due()
        assert await served_certificate(listener) == first
        await server.call("update", f"pki/issuer/{old['default']}/revoke")
        await renewer.renew_if_due()
        assert (await served_certificate(listener)).issuer.rfc4514_string() == "CN=Next"


async def test_another_certificate_when_the_clock_was_ahead(server, tmp_path):
    """Clients would reject the old certificate as not yet valid."""
    await generate_root(server)
    async with with_renewer(server, tmp_path) as (listener, renewer):
        server.clock.advance(DAY)
        await renewer.renew_if_due()
        server.clock.advance(-DAY)
        await renewer.renew_if_due()
        assert (await served_certificate(listener)).not_valid_before_utc.timestamp() < server.clock.time()


async def test_other_names_after_a_reload(server, tmp_path):
    """The address of a home server can change. A certificate file that the user supplies is never replaced."""
    await generate_root(server)
    async with with_renewer(server, tmp_path) as (listener, renewer):
        await renewer.renew_if_due()
        await listener.reload(config(tmp_path, "b.example", "192.0.2.5"))
        await renewer.renew_if_due()
        names = (
            (await served_certificate(listener)).extensions.get_extension_for_class(x509.SubjectAlternativeName).value
        )
        assert names.get_values_for_type(x509.DNSName) == ["b.example"]
        user_file = tmp_path / "own.pem"
        pem = (await asyncio.to_thread(load_or_create_pair, config(tmp_path / "other", "c.example"))).pem
        await asyncio.to_thread(user_file.write_bytes, pem)
        await listener.reload(ListenerConfig(tls_cert_file=str(user_file), tls_key_file=str(user_file)))
        await renewer.renew_if_due()
        assert await asyncio.to_thread(user_file.read_bytes) == pem


async def test_a_name_outside_the_name_constraints_does_not_block_the_others(server, tmp_path, caplog):
    """The data was restored on a machine whose name is outside the name constraints of the existing CA."""
    limits = {"permitted_dns_domains": "old.example,localhost", "permitted_ip_ranges": "127.0.0.0/8"}
    await server.call("update", "pki/root/generate/internal", {"common_name": "R", "key_type": "ec", **limits})
    async with with_renewer(server, tmp_path, "new", "localhost", "127.0.0.1", "192.0.2.5") as (listener, renewer):
        await renewer.renew_if_due()
        first = await served_certificate(listener)
        names = first.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
        assert [name.value for name in names] == ["localhost", ipaddress.ip_address("127.0.0.1")]
        assert "will not include new, 192.0.2.5: not permitted by the name constraints" in caplog.text
        await listener.reload(config(tmp_path, "localhost", "newer"))
        await renewer.renew_if_due()
        assert await served_certificate(listener) == first
        assert "will not include newer: not permitted by the name constraints" in caplog.text


async def test_a_reload_cancels_the_backoff(server, tmp_path, monkeypatch):
    """Users who have changed the names or fixed a mistake should not have to wait for hours."""
    monkeypatch.setattr("caveau.server.process.certificates.renewer._RECHECK_SECONDS", 3600.0)
    await generate_root(server)
    settings, renewed = config(tmp_path), asyncio.Event()
    await asyncio.to_thread(load_or_create_pair, settings)
    async with serving(settings) as listener, asyncio.timeout(60):
        renewer = CertificateRenewer(server.core, listener, renewed.set, asyncio.Lock())
        running = asyncio.create_task(renewer.run())
        for name in ("a.example", "b.example"):
            await listener.reload(config(tmp_path, name))
            renewer.notify_reload()
            await renewed.wait()
            renewed.clear()
        running.cancel()
        names = (
            (await served_certificate(listener)).extensions.get_extension_for_class(x509.SubjectAlternativeName).value
        )
        assert names.get_values_for_type(x509.DNSName) == ["b.example"]


async def test_a_user_supplied_certificate_is_kept(server):
    await generate_root(server)
    pair = await mount.obtain(server.tenant, "pki", ["a.example"])
    await server.call("delete", "pki/root")
    await generate_root(server)
    assert await mount.is_rejected_by_clients(server.tenant, "pki", pair)
    assert not await mount.is_rejected_by_clients(server.tenant, "pki", CertificatePair(pair.pem.partition(b"\n")[2]))


async def test_an_expired_issuer_is_reported(server, tmp_path, caplog):
    await server.call("update", "pki/root/generate/internal", {"common_name": "R", "ttl": "1h", "key_type": "ec"})
    server.clock.advance(7200)
    settings = config(tmp_path)
    await asyncio.to_thread(load_or_create_pair, settings)
    async with serving(settings) as listener:
        await CertificateRenewer(server.core, listener, lambda: None, asyncio.Lock()).renew_if_due()
    assert "the issuer of the PKI mount pki/ has expired" in caplog.text


async def test_nodes_with_the_same_names_share_one(server, tmp_path):
    await generate_root(server)
    served = []
    for directory, names in (("a", ("x", "y")), ("b", ("y", "x")), ("c", ("x",))):
        settings = config(tmp_path / directory, *names)
        await asyncio.to_thread(load_or_create_pair, settings)
        async with serving(settings) as listener:
            await CertificateRenewer(server.core, listener, lambda: None, asyncio.Lock()).renew_if_due()
            served.append(await served_certificate(listener))
    assert served[0] == served[1] != served[2]


async def test_certificates_without_all_names_are_not_requested_in_a_tight_loop(server, tmp_path, monkeypatch):
    await generate_root(server)
    settings = config(tmp_path)
    other = await mount.obtain(server.tenant, "pki", ["other.example"])

    async def obtain(core, listener, names, challenge_kinds):
        return other

    monkeypatch.setattr("caveau.server.process.certificates.renewer._obtain_certificate", obtain)
    await asyncio.to_thread(load_or_create_pair, settings)
    async with serving(settings) as listener:
        renewer = CertificateRenewer(server.core, listener, lambda: None, asyncio.Lock())
        pauses = [await renewer.renew_if_due() for _ in range(3)]
        assert await served_certificate(listener) == other.certificate
    assert pauses[0] < pauses[1] < pauses[2]


async def test_another_directory_issues_another_certificate(server, tmp_path):
    await generate_root(server)
    settings = config(tmp_path)
    await asyncio.to_thread(load_or_create_pair, settings)
    async with serving(settings) as listener:
        await CertificateRenewer(server.core, listener, lambda: None, asyncio.Lock()).renew_if_due()
        first = await served_certificate(listener)
    await server.call("update", "sys/mounts/other", {"type": "pki"})
    await server.call("update", "other/root/generate/internal", {"common_name": "Other", "key_type": "ec"})
    async with serving(dataclasses.replace(settings, tls_acme_ca_directory="other")) as listener:
        await CertificateRenewer(server.core, listener, lambda: None, asyncio.Lock()).renew_if_due()
        second = await served_certificate(listener)
    assert [certificate.issuer.rfc4514_string() for certificate in (first, second)] == ["CN=R", "CN=Other"]


async def test_unexpected_errors_do_not_stop_renewals(server, tmp_path, monkeypatch, caplog):
    await generate_root(server)
    settings = config(tmp_path)
    temporary = await asyncio.to_thread(load_or_create_pair, settings)

    async def broken(core, listener, names, challenge_kinds):
        raise AttributeError("'str' object has no attribute 'get'")

    async with serving(settings) as listener:
        renewer = CertificateRenewer(server.core, listener, lambda: None, asyncio.Lock())
        with monkeypatch.context() as patched:
            patched.setattr("caveau.server.process.certificates.renewer._obtain_certificate", broken)
            assert await renewer.renew_if_due() < await renewer.renew_if_due()
        assert "AttributeError" in caplog.text
        assert await renewer.renew_if_due() > 0
        assert await served_certificate(listener) != temporary.certificate


def test_no_key_is_left_behind_when_the_disk_is_full(tmp_path, monkeypatch):
    def full(number):
        raise OSError(errno.ENOSPC, "No space left on device")

    monkeypatch.setattr(os, "fsync", full)
    with pytest.raises(ConfigError, match="No space left on device"):
        load_or_create_pair(config(tmp_path))
    assert not list((tmp_path / "certificates").iterdir())


def test_other_names_need_another_certificate(tmp_path):
    pair = load_or_create_pair(config(tmp_path))
    assert pair.is_temporary
    assert pair.renewal_time(["a.example"], "pki") == 0
    assert (tmp_path / "certificates").stat().st_mode & 0o777 == 0o700
    assert (tmp_path / "certificates/a.example.pem").stat().st_mode & 0o777 == 0o600
    assert load_or_create_pair(config(tmp_path)) == pair


def test_a_broken_file_is_replaced(tmp_path):
    settings = config(tmp_path)
    pair = load_or_create_pair(settings)
    for broken in (b"", b"\xff", pair.pem[:200], pair.pem[: pair.pem.index(b"-----BEGIN PRIVATE")]):
        (tmp_path / "certificates/a.example.pem").write_bytes(broken)
        assert load_or_create_pair(settings) != pair
        assert CertificatePair.read(settings.tls_cert_file) is not None


@pytest.mark.parametrize("has_checksum", [True, False])
def test_a_file_with_a_flipped_bit_is_replaced(tmp_path, has_checksum):
    settings, file = config(tmp_path), tmp_path / "certificates/a.example.pem"
    pem = load_or_create_pair(settings).pem
    private_number = pem.index(b"PRIVATE KEY") + 68
    offsets = range(0, private_number + 40, 37) if has_checksum else range(private_number, private_number + 40, 3)
    file.write_bytes(pem := pem if has_checksum else pem.partition(b"sha256: ")[0])  # as 0.5.0 has written it
    assert load_or_create_pair(settings).pem == pem
    for offset in offsets:
        file.write_bytes(damaged := pem[:offset] + bytes([pem[offset] ^ 0x20]) + pem[offset + 1 :])
        assert damaged != load_or_create_pair(settings).pem == file.read_bytes()


def test_an_unwritable_cache_directory_is_an_error(tmp_path):
    (tmp_path / "certificates").write_text("a file")
    with pytest.raises(ConfigError, match=r"f:1: .*set tls_acme_cache_path to a directory"):
        load_or_create_pair(config(tmp_path))


async def test_the_audit_log_has_the_certificates_of_listeners(server):
    await generate_root(server)
    audited = AuditedServer(server)
    await audited.enable()
    pair = await mount.obtain(server.tenant, "pki", ["a.example"])
    entry = audited.last()
    assert (entry["request"]["path"], entry["auth"]["display_name"]) == ("pki/sign-verbatim", "certificate")
    assert (await mount.obtain(server.tenant, "pki", ["a.example"])).pem == pair.pem
    audited.memory.error = OSError("the disk is full")
    with pytest.raises(AuditFailed):
        await mount.obtain(server.tenant, "pki", ["b.example"])


async def test_the_certificate_gets_the_names_of_the_public_address(server, tmp_path):
    settings = config(tmp_path)
    await asyncio.to_thread(load_or_create_pair, settings)
    await generate_root(server)
    async with serving(settings) as listener:
        renewer = CertificateRenewer(server.core, listener, lambda: None, asyncio.Lock())
        for name in ("old.lan", "new.lan"):
            await server.call("update", "sys/config/address", {"address": f"https://{name}:8200"})
            await renewer.renew_if_due()
        names = (await served_certificate(listener)).extensions.get_extension_for_class(x509.SubjectAlternativeName)
    assert set(names.value.get_values_for_type(x509.DNSName)) == {"a.example", "old.lan", "new.lan"}


@pytest.mark.parametrize(("root_days", "max_ttl"), [(0, "87600h"), (365, "87600h"), (365, "768h")])
async def test_a_clock_that_is_behind_does_not_shorten_the_certificate(server, tmp_path, root_days, max_ttl):
    await generate_root(server)
    await server.call("update", "sys/mounts/pki/tune", {"max_lease_ttl": max_ttl})
    server.clock.advance(root_days * DAY)
    async with with_renewer(server, tmp_path) as (listener, renewer):
        await renewer.renew_if_due()
        first = await served_certificate(listener)
        server.clock.advance(-90 * DAY)
        await renewer.renew_if_due()
        assert (await served_certificate(listener)).not_valid_after_utc >= first.not_valid_after_utc


async def test_revocation_replaces_a_certificate_from_a_clock_that_was_years_ahead(server, tmp_path):
    await generate_root(server)
    async with with_renewer(server, tmp_path) as (listener, renewer):
        server.clock.advance(1000 * DAY)
        await renewer.renew_if_due()
        server.clock.advance(-1000 * DAY)
        await renewer.renew_if_due()
        (problem,) = server.core.problems.of_kind("certificate_renewal").values()
        await server.call(
            "update", "pki/revoke", {"serial_number": re.search(r"serial_number=([\w:]+)", str(problem))[1]}
        )
        await renewer.renew_if_due()
        assert (await served_certificate(listener)).not_valid_before_utc.timestamp() < server.clock.time()
