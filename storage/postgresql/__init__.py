"""The PostgreSQL storage backend.

``database`` combines the ``tables`` with ``sessions`` and a ``read_pool``, and ``base`` reads and commits. Without
``ha_enabled``, ``store`` uses the tables exclusively, through ``writer``. With it, several servers use
``shared_store``: ``coordinator`` follows the leader and competes for the lease, using the rows that ``cluster_rows``
defines, and ``lease_writer`` commits under that lease.
"""
