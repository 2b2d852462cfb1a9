"""What the fork server of ``forked.py`` imports. A server imports most of this only when a request needs it."""

import gc
import pkgutil
from importlib import import_module

_PACKAGES = (
    "caveau.server", "caveau.storage.raft", "caveau.storage.damage", "caveau.storage.snapshots",
    "caveau.engines.kv", "caveau.engines.transit", "caveau.auth.approle",
)  # fmt: skip
_MODULES = (
    "uvloop", "idna", "encodings.idna", "encodings.utf_8_sig",
    "caveau.cli.help", "caveau.cli.main", "caveau.cli.server", "caveau.cli.token_store", "caveau.cli.tree",
    "caveau.engines.cubbyhole", "caveau.engines.pki", "caveau.storage.inmem", "caveau.storage.sqlite.store",
    "caveau.tests.support.quick_passwords",
)  # fmt: skip

for _package in map(import_module, _PACKAGES):
    for _module in pkgutil.walk_packages(_package.__path__, f"{_package.__name__}."):
        import_module(_module.name)
for _name in _MODULES:
    import_module(_name)
gc.freeze()  # Otherwise the first collection in each fork copies all the memory.
