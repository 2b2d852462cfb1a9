"""``Setting``, a server setting that is loaded from storage."""

import pytest
from caveau.server.config.settings import Setting
from caveau.storage.inmem import InmemStore


async def load(view, before):
    return [*before, await view.get("core/colour")]


class Server:
    def __init__(self):
        self.colours = Setting(list, load, "core/colour", "core/colours/")
        self.name = Setting(
            lambda: "none", lambda view, before: view.get("core/name"), "core/name", known_while_sealed=True
        )


async def test_a_setting_is_loaded_and_sealing_discards_it():
    store, server, other = InmemStore(), Server(), Server()
    await store.commit({"core/colour": b"red", "core/name": b"ann"})
    for _ in range(2):
        for setting in (server.colours, server.name):
            await setting.load(store)
    assert (server.colours.value, server.name.value) == ([b"red", b"red"], b"ann")
    assert (other.colours.value, other.name.value) == ([], "none")
    for setting in (server.colours, server.name):
        setting.discard()
    assert (server.colours.value, server.name.value) == ([], b"ann")


def test_a_setting_must_be_stored_under_core():
    assert Server().colours.prefixes == {"core/colour", "core/colours"}
    with pytest.raises(ValueError, match="not below core/"):
        Setting(list, load, "namespaces/root/sys/colour")
