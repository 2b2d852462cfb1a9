"""Crashes the server at every step of its work in Azure, and checks that no orphaned objects remain."""

import itertools

import pytest
from caveau.common.errors import CaveauError
from caveau.storage.inmem import InmemStore
from caveau.tests.auth.microsoft_graph import error
from caveau.tests.engines.azure.conftest import build_harness
from caveau.tests.server.harness import Server


class Crash:
    """A hook that simulates a server crash at the change with index ``number``.

    The crash happens either before Azure applies the change or before the server gets the response. ``stored`` is a
    copy of the storage at that moment, and all later requests fail.
    """

    def __init__(self, mount, number, when):
        self._server, self._number, self._when = mount.server, number, when
        self._count = itertools.count()
        self.stored: InmemStore | None = None

    def __call__(self, step):
        if self.stored is None and step.startswith(self._when) and next(self._count) == self._number:
            self.stored = InmemStore()
            self.stored.replace(self._server.store.copy())
        if self.stored is not None:
            raise error(500, "ServiceUnavailable")


async def restart(mount, store):
    """Start a new server on ``store``, let it recover all intents, and return its harness."""
    old, mount.microsoft.meddle = mount.server, lambda _: None
    new = Server(store)
    new.clock.now, new.keys, new.root = old.clock.now, old.keys, old.root
    await new.unseal()
    harness = await build_harness(new, mount.microsoft)
    for _ in range(8):  # Azure is eventually consistent, so missing objects are looked up several times
        new.clock.advance(100)
        await new.reap()
    assert not await harness.intents()
    return harness


@pytest.mark.parametrize("when", ["before", "after"])
@pytest.mark.parametrize(
    "kind", ["creds/web", "creds/shop", "roles/kept", "static-creds/later", "rotate-role/now", "rotate-root"]
)
async def test_a_crash_at_each_step(mount, kind, when):
    directory, authorization = mount.microsoft.directory, mount.microsoft.authorization
    shop, pay = directory.add_application("shop"), directory.add_application("pay")
    await mount.role()
    await mount("update", "roles/shop", application_object_id=shop["id"])
    await mount("update", "static-roles/later", application_object_id=pay["id"], defer_initial_creds=True)
    await mount("update", "static-roles/now", application_object_id=shop["id"])
    for number in itertools.count():
        mount.microsoft.meddle = crash = Crash(mount, number, when)
        try:
            if kind.startswith("roles/"):
                await mount.role("kept", persist_app=True)
            else:
                await mount("update" if kind.startswith("rotate") else "read", kind)
        except CaveauError:
            assert crash.stored is not None
        if crash.stored is None:  # there is no such step
            break
        await mount.server.core.stop()
        mount = await restart(mount, crash.stored)
        assert not directory.named()
        assert not authorization.assignments
        for static in ("now", "later"):
            creds = await mount("read", f"static-creds/{static}")
            assert mount.works(creds), static
        for application in (shop, pay):
            assert len(application["passwordCredentials"]) == 2  # the current one, and the next
        assert mount.microsoft.secrets
        await mount.role("check")  # the server's own secret works
    assert number > 0
    await mount.server.core.stop()
