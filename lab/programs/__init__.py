"""Runs the same experiments on clusters of other Raft-based products.

``servers`` is a ``System`` of servers with HTTP clients. A ``Program`` holds what is specific to a product: ``etcd``,
or ``vault``, which also covers OpenBao and the full Caveau server. ``slow_disk`` starts a server with delayed disk
syncs.
"""
