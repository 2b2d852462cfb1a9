"""The server's root CA is renewed in time, and certificates that are about to expire are reported."""

from __future__ import annotations

import asyncio
import subprocess
from pathlib import Path

import pytest
from caveau.framework.errors import InvalidRequest, PermissionDenied
from caveau.server.config import ConfigError
from caveau.server.process.certificates.authorities import renew_root_if_due, report_expiry
from caveau.tests.problems import appears, clears
from caveau.tests.server.harness import Server
from caveau.tests.server.process.certificates.test_renewer import DAY, generate_root, with_renewer
from caveau.tests.server.process.certificates.test_renewer import server as server
from caveau.tests.tools import require
from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding

YEAR = 365 * DAY
LATER = {"not_after": "2060-01-01T00:00:00Z"}


async def current_root(server):
    return x509.load_pem_x509_certificate((await server.call("read", "pki/ca/pem")).body)


async def test_devices_connect_with_either_root_and_are_reminded_in_time(server, tmp_path):
    await asyncio.to_thread(require, "openssl")

    def connects(root):
        (tmp_path / "ca.pem").write_bytes(root.public_bytes(Encoding.PEM))
        options = "-CAfile", tmp_path / "ca.pem", "-attime", str(int(server.clock.time())), "-connect", listener.address
        command = "openssl", "s_client", "-x509_strict", "-verify_return_error", *options
        return subprocess.run(command, input=b"", capture_output=True).returncode == 0

    async def pass_years(years):
        server.clock.advance(years * YEAR)
        await renewer.renew_if_due()
        await report_expiry(server.core)

    first = await generate_root(server)
    async with with_renewer(server, tmp_path) as (listener, renewer):
        await pass_years(6.9)
        assert await current_root(server) == first
        await pass_years(0.2)
        second = await current_root(server)
        assert (second != first, server.core.problems.current()) == (True, [])
        await pass_years(2.5)
        reminder = await appears(server.core, "ca_trust", "expires at")
        assert [await asyncio.to_thread(connects, root) for root in (first, second)] == [True, True]
        await server.call("delete", reminder.subject)
        await pass_years(0.5)
        await clears(server.core, "ca_trust")
        assert [await asyncio.to_thread(connects, root) for root in (first, second)] == [False, True]
        await pass_years(20)  # it has expired while the server was off
        assert await asyncio.to_thread(connects, await current_root(server))


async def test_a_renewal_keeps_constraints_roles_and_revocations(server):
    root = {"common_name": "R", "key_type": "ec", "issuer_name": "home", "permitted_dns_domains": "a.example"}
    await server.call("update", "pki/root/generate/internal", root)
    await server.call("update", "pki/roles/web", {"issuer_ref": "home", "allow_any_name": True, "key_type": "ec"})
    leaf = {"common_name": "a.example", "ttl": "1h"}
    serial = (await server.call("update", "pki/issue/web", leaf)).data["serial_number"]
    await server.call("update", "pki/revoke", {"serial_number": serial})
    first = await current_root(server)

    renewal = (await server.call("update", "pki/root/renew", LATER)).data
    second = await current_root(server)
    assert {type(item.value) for item in first.extensions if item not in second.extensions} == {
        x509.AuthorityKeyIdentifier
    }
    assert (await server.call("update", "pki/issue/web", leaf)).data["ca_chain"] == [renewal["certificate"]]
    with pytest.raises(InvalidRequest):
        await server.call("update", f"pki/issuer/{renewal['previous_issuer_id']}/issue/web", leaf)
    for _ in ("with the old issuer", "without it"):
        await server.call("read", "pki/crl/rotate")
        crl = x509.load_der_x509_crl((await server.call("read", "pki/crl")).body)
        assert (len(crl), crl.is_signature_valid(first.public_key())) == (1, True)
        await server.call("delete", f"pki/issuer/{renewal['previous_issuer_id']}")


async def test_a_renewal_requires_sudo_a_later_date_and_an_unrevoked_root(server):
    await generate_root(server)
    await server.policy("pki", 'path "pki/*" { capabilities = ["update"] }')
    with pytest.raises(PermissionDenied):
        await server.call("update", "pki/root/renew", LATER, token=await server.token(["pki"]))
    for body in ({}, {"not_after": "soon"}, {"not_after": "2030-01-01T00:00:00Z"}):
        with pytest.raises(InvalidRequest):
            await server.call("update", "pki/root/renew", body)
    await server.call("update", "pki/issuer/default/revoke")
    with pytest.raises(InvalidRequest):
        await server.call("update", "pki/root/renew", LATER)


@pytest.mark.parametrize(("years", "extension"), [(11, 10), (60, 0)])
async def test_a_clock_in_doubt_extends_the_root_by_ten_years_at_most(years, extension):
    server = await Server(notices_jumps=True).start(("pki",))
    first = await generate_root(server)
    server.clock.step(years * YEAR)
    for _ in range(2):
        await renew_root_if_due(server.tenant, "pki")
    second = await current_root(server)
    assert second.not_valid_before_utc == first.not_valid_before_utc
    assert (second.not_valid_after_utc - first.not_valid_after_utc).days == extension * 365
    await server.core.stop()


async def test_a_short_lived_ca_is_reported_instead_of_renewed(server, tmp_path):
    await server.call("update", "pki/root/generate/internal", {"common_name": "R", "key_type": "ec", "ttl": "720h"})
    async with with_renewer(server, tmp_path) as (listener, renewer):
        server.core.listeners = [listener]
        await renewer.renew_if_due()
        server.clock.advance(25 * DAY)
        await report_expiry(server.core)
        await appears(server.core, "ca_expiry", "expires at")
        await appears(server.core, "certificate_expiry", "expires at")
        server.clock.advance(6 * DAY)
        await renewer.renew_if_due()
        await appears(server.core, "certificate_renewal", "has expired")

        await server.call("update", "pki/root/renew", LATER)
        await renewer.renew_if_due()
        await report_expiry(server.core)
        await clears(server.core, "ca_expiry")
        await clears(server.core, "certificate_expiry")
        await clears(server.core, "certificate_renewal")


async def test_unusable_certificate_files_are_reported(server, tmp_path):
    async with with_renewer(server, tmp_path) as (listener, _):
        server.core.listeners, file = [listener], Path(listener.config.tls_cert_file)
        moved = await asyncio.to_thread(file.rename, tmp_path / "moved")
        with pytest.raises(ConfigError):
            await listener.reload()
        await appears(server.core, "certificate_files", file.name)
        await asyncio.to_thread(moved.rename, file)
        await listener.reload()
        await clears(server.core, "certificate_files")
