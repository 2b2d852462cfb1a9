"""Tests for ``tidy``, auto-tidy and their status."""

import asyncio

import pytest
from caveau.common.errors import InvalidRequest
from caveau.engines.pki import Pki
from caveau.storage.transactions.prefix import PrefixView
from cryptography import x509

from .conftest import PkiMount, certificate

DAY = 86400


async def wait_for_tidy(pki):
    """Wait for the running tidy operation, and return its status."""
    await asyncio.gather(*(task for task in asyncio.all_tasks() if task.get_name().startswith("tidy ")))
    return await pki.get("tidy-status")


async def serials(pki, path="certs"):
    return set((await pki("list", path)).data["keys"])


async def test_expired_certificates_are_deleted_after_the_safety_buffer(ca, clock):
    short, long = [(await ca.issue(ttl=ttl))["serial_number"] for ttl in ("1h", "1000h")]
    clock.advance(DAY)
    assert (await ca("update", "tidy", tidy_cert_store=True)).status == 202
    assert (await wait_for_tidy(ca))["cert_store_deleted_count"] == 0
    await ca("update", "tidy", tidy_cert_store=True, safety_buffer="1h")
    assert (await wait_for_tidy(ca))["cert_store_deleted_count"] == 1
    remaining = await serials(ca)
    assert short not in remaining
    assert long in remaining


async def test_revoked_certificates_leave_the_crl_after_expiry(ca, clock):
    data = await ca.issue()
    await ca.post("revoke", serial_number=data["serial_number"])
    (entry,) = x509.load_der_x509_crl(await ca.raw("crl"))
    assert entry.serial_number == certificate(data).serial_number
    clock.advance(4 * DAY)
    await ca("update", "tidy", tidy_cert_store=True)
    assert (await wait_for_tidy(ca))["cert_store_deleted_count"] == 0  # it is still listed
    await ca("update", "tidy", tidy_revoked_certs=True)
    assert (await wait_for_tidy(ca))["revoked_cert_deleted_count"] == 1
    assert not list(x509.load_der_x509_crl(await ca.raw("crl")))
    assert not [key for key in await ca.keys() if key.startswith("revoked")]


async def test_an_imported_issuer_that_was_revoked_stays_in_the_crl(ca, mount):
    other = PkiMount(mount(Pki))
    root = await other.root(exported="exported")
    csr = (await other.post("intermediate/generate/internal", common_name="Below", key_type="ec"))["csr"]
    below = await other.post("root/sign-intermediate", csr=csr, common_name="Below", ttl="1000h")
    (above,) = (await ca.post("issuers/import/bundle", pem_bundle=f"{root['private_key']}\n{root['certificate']}"))[
        "imported_issuers"
    ]
    (id_,) = (await ca.post("issuers/import/cert", pem_bundle=below["certificate"]))["imported_issuers"]
    await ca.post(f"issuer/{id_}/revoke")
    await ca("update", "tidy", tidy_cert_store=True, tidy_revoked_certs=True, tidy_invalid_certs=True)
    assert (await wait_for_tidy(ca))["revoked_cert_deleted_count"] == 0
    (entry,) = x509.load_der_x509_crl(await ca.raw(f"issuer/{above}/crl/der"))
    assert entry.serial_number == certificate(below).serial_number


async def test_tidy_can_be_cancelled(ca):
    assert (await ca("update", "tidy-cancel")).warnings
    for _ in range(60):
        await ca.issue()
    await ca("update", "tidy", tidy_cert_store=True, page_size=10, pause_duration="1h")
    while not (await ca.get("tidy-status"))["message"]:  # noqa: ASYNC110  # nobody tells when it pauses
        await asyncio.sleep(0)
    again = await ca("update", "tidy", tidy_cert_store=True)
    assert again.warnings == ["Tidy operation already in progress."]
    assert (await ca.post("tidy-cancel"))["state"] == "Cancelling"
    assert (await wait_for_tidy(ca))["state"] == "Cancelled"


async def test_expired_issuers_are_deleted_and_the_default_is_kept(ca, clock):
    await ca.root(common_name="Old", issuer_name="old", ttl="1h")
    clock.advance(400 * DAY)
    await ca("update", "tidy", tidy_expired_issuers=True)
    await wait_for_tidy(ca)
    (remaining,) = (await ca("list", "issuers")).data["key_info"].values()
    assert remaining["is_default"]
    raw = await ca.view.get("authorities")
    clock.advance(DAY)
    await ca("update", "tidy", tidy_expired_issuers=True)
    await wait_for_tidy(ca)
    # a new modification time would make clients download everything again
    assert await ca.view.get("authorities") == raw


async def test_auto_tidy(ca, clock):
    settings = await ca.post(
        "config/auto-tidy", enabled=True, tidy_cert_store=True, interval_duration="6h", safety_buffer=1,
        maintain_stored_certificate_counts=True,
    )  # fmt: skip
    assert settings["interval_duration"] == 6 * 3600
    await ca.issue()
    ((when, name),) = ca.engine.context.system.scheduled
    assert when == clock.time() + 6 * 3600
    clock.advance(6 * 3600)
    ca.engine.context.system.scheduled.clear()
    await ca.store.run(lambda txn: ca.engine.due(PrefixView(txn, "m/"), name))
    status = await wait_for_tidy(ca)
    assert (status["cert_store_deleted_count"], status["current_cert_store_count"]) == (1, 1)
    assert ca.engine.context.system.scheduled == {(clock.time() + 6 * 3600, name)}
    await ca.post("config/auto-tidy", enabled=False)
    assert not ca.engine.context.system.scheduled


async def test_saving_unchanged_settings_does_not_postpone_the_auto_tidy(ca, clock):
    due = clock.time() + 6 * 3600
    for _ in range(2):
        await ca.post("config/auto-tidy", enabled=True, tidy_cert_store=True, interval_duration="6h")
        assert [when for when, _ in ca.engine.context.system.scheduled] == [due]
        clock.advance(3600)


async def test_overdue_auto_tidy_is_delayed_after_startup(ca, clock):
    await ca.post("config/auto-tidy", enabled=True, tidy_cert_store=True, interval_duration="6h")
    system = ca.engine.context.system
    ((_, name),) = system.scheduled
    system.scheduled.clear()
    clock.advance(DAY)
    await ca.remount(type(ca.engine))
    ca.engine.context.system = system
    started = clock.time()
    await ca.store.run(lambda txn: ca.engine.due(PrefixView(txn, "m/"), name))
    assert (await ca.get("tidy-status"))["state"] == "Inactive"
    ((when, _),) = system.scheduled
    assert started + 300 <= when <= started + 900
    clock.advance(when - started)
    await ca.store.run(lambda txn: ca.engine.due(PrefixView(txn, "m/"), name))
    assert (await wait_for_tidy(ca))["last_auto_tidy_finished"]


async def test_revoked_certificates_have_a_buffer_of_their_own(ca):
    for body, buffer in (
        ({"safety_buffer": "1h"}, 3600), ({"revoked_safety_buffer": "2h"}, 7200), ({"safety_buffer": "3h"}, 7200),
        ({"revoked_safety_buffer": 0}, 3 * 3600),
    ):  # fmt: skip
        assert (await ca.post("config/auto-tidy", **body))["revoked_safety_buffer"] == buffer
        assert (await ca.get("config/auto-tidy"))["revoked_safety_buffer"] == buffer


async def test_certificates_are_counted_for_the_metrics(ca):
    await ca.post("revoke", serial_number=(await ca.issue())["serial_number"])
    assert not await ca.engine.usage(ca.view)
    await ca.post(
        "config/auto-tidy", maintain_stored_certificate_counts=True, publish_stored_certificate_count_metrics=True
    )
    ca.engine.context.uuid = "u"
    assert {metric.key.name: metric.value for metric in await ca.engine.usage(ca.view)} == {
        "secrets.pki.u.total_certificates_stored": 2, "secrets.pki.u.total_revoked_certificates_stored": 1,
    }  # fmt: skip


async def test_invalid_settings_are_rejected(ca):
    for body, problem in (
        ({"enabled": True}, "no tidy operations were requested"),
        ({"safety_buffer": 0}, "at least one second"),
        ({"page_size": 0}, "page_size"),
        ({"min_startup_backoff_duration": 1000}, "min_startup_backoff_duration"),
        ({"min_startup_backoff_duration": 0}, "min_startup_backoff_duration"),
        ({"pause_duration": "x"}, "pause_duration"),
    ):
        with pytest.raises(InvalidRequest, match=problem):
            await ca.post("config/auto-tidy", **body)
