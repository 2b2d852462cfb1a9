"""Repairs the storage of a stopped single node, after its disk has damaged it.

``run`` has the steps of ``caveau operator repair``. ``keys`` recovers the keyring, and ``entries`` decides what
replaces each damaged entry. ``storage/repair`` reads and replaces the files.
"""
