"""A plugin that overrides how its roles are read."""

from __future__ import annotations

import subprocess
import sys

import pytest

pytestmark = pytest.mark.heavy


PLUGINS = """
import asyncio
from caveau.auth.sdk import Context, StoredRole, StoredRoles
from caveau.storage.inmem import InmemStore

class WithHelper(StoredRoles):
    stored = StoredRole

    async def load(self, storage, name):
        return await self.get_role(storage, name)

    async def role(self, storage, name):
        return await self.load(storage, name)

class WithBoth(StoredRoles):
    async def get_role(self, storage, name):
        return "allowed"

    async def role(self, storage, name):
        return "denied" if name == "lost" else await StoredRoles.role(self, storage, name)

for plugin, name in (WithHelper, "ann"), (WithBoth, "ann"), (WithBoth, "lost"):
    print(asyncio.run(plugin(Context()).get_role(InmemStore(), name)))
"""


def test_the_restriction_of_a_plugin_applies_next_to_a_new_name():
    *harmless, restricted = subprocess.check_output([sys.executable, "-c", PLUGINS], text=True).split()
    assert harmless == ["None", "allowed"]
    assert restricted == "denied"
