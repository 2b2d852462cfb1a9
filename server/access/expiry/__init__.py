"""Expiration of leases, tokens and policies, and the scheduled work of engines.

``expiry_index`` is the stored index, ordered by time. ``expiry`` processes due entries, ``lease_index`` finds and
counts leases, and ``ttl`` calculates TTLs.
"""
