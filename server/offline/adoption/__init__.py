"""``operator adopt``: migrates the data of a stopped Vault or OpenBao server, transparently to its clients.

``old_server`` reads the old server's data, and ``migration`` writes it to an empty Caveau store. Each kind of data that
belongs to no mount has its own module. Engines migrate the data of their mounts (``Engine.adopt``).
"""
