"""The rows of ``operations.py``, by feature. Importing a module registers its scenarios."""

from . import access, commands, engines, identity, kv, logins, machines, pages, system  # noqa: F401
