"""The PostgreSQL storage backend. One server is active at a time, and others can wait as standbys.

``database`` manages connections, ``writer`` is the connection that holds the leader lock and writes, and ``store`` is
the physical store.
"""

from ...framework.optional_packages import extra

with extra("postgresql", 'storage "postgresql"'):
    import asyncpg  # noqa: F401 - the modules of this package import it without a check
    import sqlalchemy.ext.asyncio  # noqa: F401
