"""Finds the row of the leader table quickly, even if the table is bloated.

Every commit leaves an old version of the row behind, and PostgreSQL cannot remove any of them while an older
transaction is open anywhere in the database. A scan of the table, and a look-up in its index, visit all of them. The
versions are appended, so a statement first looks only from the page on which the row was last seen.
"""

from typing import Any

import asyncpg


class LeaderRow:
    """Remembers the row's page. That is only a hint, so correctness does not depend on it."""

    def __init__(self) -> None:
        self._page = 0

    async def fetch(self, connection: asyncpg.Connection, statement: str, *values: object) -> list[Any] | None:
        """Run a statement on the row, and return its other columns, or None if it has no result.

        The statement must have the condition ``ctid >= $N``, where N is the number after those of ``values``, and
        ``ctid`` as its first column. It must have no effect if it has no result. Raises one of DATABASE_ERRORS.
        """
        for page in (self._page, 0) if self._page else (0,):  # the row moves back once old versions are removed
            # Unlike ``fetchrow``, ``fetch`` runs the statement to completion instead of suspending it after one row.
            if rows := await connection.fetch(statement, *values, (page, 0)):
                self._page = rows[0][0][0]
                return list(rows[0][1:])
        return None
