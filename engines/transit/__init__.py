"""The transit secrets engine: encryption as a service, with named keys that stay in the server.

``keytypes`` defines the key types, and ``named_key`` a key with its versions and settings. ``store`` loads and saves
keys. ``encryption``, ``signing``, ``key_wrapping``, ``key_material`` and ``backup_format`` implement the operations,
and ``batch`` and ``batch_fast_path`` apply them to many inputs. The other modules have the routes, which ``transit``
combines into the engine.
"""

from .transit import Transit

__all__ = ["Transit"]
