"""``Setting``, the descriptor that declares a server setting loaded from storage."""

from __future__ import annotations

import pytest
from caveau.server.config.settings import Setting, declared_settings
from caveau.storage.inmem import InmemStore


async def load(view, before):
    return [*before, await view.get("core/colour")]


class Server:
    colours = Setting(list, load, "core/colour", "core/colours/")
    name = Setting(lambda: "none", lambda view, before: view.get("core/name"), "core/name", known_while_sealed=True)


async def test_a_setting_is_loaded_and_sealing_discards_it():
    store, server, other = InmemStore(), Server(), Server()
    await store.commit({"core/colour": b"red", "core/name": b"ann"})
    for _ in range(2):
        for setting in declared_settings(Server):
            await setting.load(server, store)
    assert (server.colours, server.name) == ([b"red", b"red"], b"ann")
    assert (other.colours, other.name) == ([], "none")
    for setting in declared_settings(Server):
        setting.discard(server)
    assert (server.colours, server.name) == ([], b"ann")


def test_a_setting_must_be_stored_under_core():
    assert declared_settings(Server)[0].prefixes == {"core/colour", "core/colours"}
    with pytest.raises(ValueError, match="not below core/"):
        Setting(list, load, "namespaces/root/sys/colour")
