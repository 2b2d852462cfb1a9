"""Tells the server's owner about its problems, and sends a heartbeat while nothing is failing.

``notifier`` watches the server, ``history`` decides when a message is due, and ``message`` words it. ``delivery``
passes it to ``sender``, which runs Apprise in a process of its own.
"""
