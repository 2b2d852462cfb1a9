"""The host for external plugins: secrets engines, auth methods and databases built with Vault's SDK.

From the bottom up:

- ``http2``, ``rpc`` and ``proto``: gRPC, and the messages of the plugin protocol.
- ``executable``, ``handshake`` and ``process``: verify a plugin's binary, start it and connect to it.
- ``instance``: the part of a process that serves one mount or one database connection.
- ``engine``: the engine of a mount. ``storage`` and ``system_view`` handle the plugin's calls back to the server.

Importing this package loads none of these modules.
"""

from .spec import Kind, PluginSpec

__all__ = ["Kind", "PluginSpec"]
