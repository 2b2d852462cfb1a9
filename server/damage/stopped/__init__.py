"""Repairs the damaged storage of a single node while the server is stopped.

``run`` has the steps of ``caveau operator repair``. ``keys`` recovers the keyring, and ``entries`` passes the
lost entries to ``server/damage/engine.py``. ``storage/damage/`` reads and replaces the files.
"""
