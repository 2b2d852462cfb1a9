"""The server's root CA is renewed in time, and certificates that are about to expire are reported."""

import asyncio
import subprocess
from dataclasses import replace
from pathlib import Path

import pytest
from caveau.common.errors import InvalidRequest, PermissionDenied
from caveau.server.config import ConfigError
from caveau.server.config.init_requests import InitRequest
from caveau.server.process.certificates.authorities import renew_root_if_due, report_expiry
from caveau.tests.server.harness import Server
from caveau.tests.server.process.certificates.test_renewer import DAY, generate_root, served_certificate, with_renewer
from caveau.tests.server.process.certificates.test_renewer import server as server
from caveau.tests.support.problems import appears, clears
from caveau.tests.support.tools import require
from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding

YEAR = 365 * DAY
LATER = {"not_after": "2060-01-01T00:00:00Z"}


FIRST_SETUP = {"common_name": "Home CA", "key_type": "ec", "ttl": "87600h"}
SETUP = FIRST_SETUP | {"not_before_duration": "24h", "permitted_dns_domains": ["a.example", "lan"]}
OTHER_NAMES = SETUP | {"permitted_dns_domains": ["b.example", "lan"]}


async def home_root(server, configured=FIRST_SETUP, generated=FIRST_SETUP):
    """Generate a root on a server whose configuration has the request of ``caveau setup``, if ``configured``."""
    path = "pki/root/generate/internal"
    request = InitRequest(block="setup", name="authority", fields={"path": path, "data": configured})
    server.core.config = replace(server.core.config, first_requests=(request,) if configured else ())
    await server.call("update", "sys/mounts/pki/tune", {"max_lease_ttl": "87600h"})
    await server.call("update", path, generated)
    return await current_root(server)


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

    first = await home_root(server)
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


@pytest.mark.parametrize(("years", "extension"), [(8, 0), (11, 10), (60, 0)])
async def test_a_clock_in_doubt_extends_the_root_by_ten_years_at_most(years, extension):
    server = await Server(notices_jumps=True).start(("pki",))
    first = await home_root(server)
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
        assert [problem.is_advance_notice for problem in server.core.problems.current()] == [True, True]
        server.clock.advance(6 * DAY)
        await report_expiry(server.core)
        assert [problem.is_advance_notice for problem in server.core.problems.current()] == [False, False]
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


REPLACEMENT = {"common_name": "Home CA 2026-12-01 0a1b", "ou": "caveau setup"}


@pytest.mark.parametrize(("configured", "generated", "delay", "is_renewed"), [
    pytest.param(SETUP, SETUP, 9 * DAY, True, id="setup, with another version history"),
    pytest.param(OTHER_NAMES, SETUP, 0, True, id="setup, restored on another machine"),
    pytest.param(OTHER_NAMES, SETUP | REPLACEMENT, 600, True, id="setup -new-ca of release 0.11.0"),
    pytest.param(OTHER_NAMES, SETUP | REPLACEMENT | {"common_name": "Other"}, 600, False, id="only that unit"),
    pytest.param(None, SETUP, 0, False, id="installed manually"),
    pytest.param(SETUP, OTHER_NAMES, 600, False, id="replaced for another domain"),
    pytest.param(FIRST_SETUP, FIRST_SETUP, 600, False, id="replaced under the same name"),
    pytest.param(SETUP, SETUP | {"common_name": "Mine"}, 0, False, id="replaced immediately"),
])  # fmt: skip
async def test_only_the_ca_of_the_setup_is_renewed_automatically(server, configured, generated, delay, is_renewed):
    server.clock.advance(delay)
    first = await home_root(server, configured, generated)
    server.clock.advance(9.9 * YEAR)
    await renew_root_if_due(server.tenant, "pki")
    await report_expiry(server.core)
    assert (await current_root(server) != first) == is_renewed
    assert [problem.kind for problem in server.core.problems.current()] == ["ca_trust" if is_renewed else "ca_expiry"]


async def test_the_ca_of_the_setup_signs_the_listener_and_is_renewed_whichever_issuer_is_the_default(server, tmp_path):
    async def listener_ca():
        return x509.load_pem_x509_certificate((await server.call("read", "pki/listener/ca/pem", token="")).body)

    own = await home_root(server, SETUP, SETUP)
    async with with_renewer(server, tmp_path, "a.example") as (listener, renewer):
        await renewer.renew_if_due()
        await server.call("update", "pki/root/generate/internal", SETUP | {"issuer_name": "namesake"})
        await server.call("update", "pki/config/issuers", {"default": "namesake"})
        default = await current_root(server)
        server.clock.advance(YEAR)
        await renewer.renew_if_due()
        assert await listener_ca() == own != default
        (await served_certificate(listener)).verify_directly_issued_by(own)
        server.clock.advance(8 * YEAR)
        await renewer.renew_if_due()
        renewed = await listener_ca()
        assert (renewed != own, renewed.public_key(), await current_root(server)) == (True, own.public_key(), default)
        await server.call("update", "pki/config/setup-ca", {"issuer_ref": ""})
        assert await listener_ca() == default
