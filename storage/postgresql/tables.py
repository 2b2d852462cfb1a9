"""Defines the two tables, and builds SQL for them with SQLAlchemy Core.

Statements are compiled once, and asyncpg runs them. Those that need PostgreSQL's own features, such as row positions
and advisory locks, are written as text next to their callers.
"""

from sqlalchemy import (
    BigInteger,
    CheckConstraint,
    ClauseElement,
    Column,
    ColumnElement,
    Integer,
    MetaData,
    Table,
    insert,
    literal_column,
)
from sqlalchemy.dialects.postgresql import BYTEA
from sqlalchemy.dialects.postgresql.base import PGDialect
from sqlalchemy.schema import CreateTable

from ...common.errors import InvalidRequest

_DIALECT = PGDialect(paramstyle="named")  # type: ignore[no-untyped-call]  # the default style would double each %
_MAX_IDENTIFIER_BYTES = 63  # PostgreSQL truncates longer ones


def define_tables(entries: str, leader: str) -> tuple[Table, Table]:
    """Return the table of the entries and the leader table, with these names."""
    return (
        Table(
            entries, MetaData(), Column("key", BYTEA, primary_key=True), Column("value", BYTEA, nullable=False),
            quote=True,
        ),
        Table(
            leader, MetaData(),
            Column("id", Integer, CheckConstraint("id = 1"), primary_key=True, autoincrement=False),
            Column("schema", Integer, nullable=False),
            Column("epoch", BigInteger, nullable=False),
            Column("commits", BigInteger, nullable=False),
            quote=True,
        ),
    )  # fmt: skip


def creation_statements(entries: Table, leader: Table, schema: int) -> tuple[str, ...]:
    """Return the statements that create the tables. EXTERNAL turns off compression, which is useless for ciphertext."""
    return (
        to_sql(CreateTable(entries)),
        f"ALTER TABLE {quote_identifier(entries.name)} ALTER value SET STORAGE EXTERNAL",
        to_sql(CreateTable(leader)),
        to_sql(insert(leader).values(id=1, schema=schema, epoch=0, commits=0)),
    )


def column_types(table: Table) -> dict[str, str]:
    """Return the types by column name, as PostgreSQL's catalog spells them."""
    return {column.name: column.type.compile(_DIALECT).lower() for column in table.columns}


def argument(number: int) -> ColumnElement[object]:
    """Return the placeholder for one of the values that a statement is run with, counting from 1."""
    return literal_column(f"${number}")


def to_sql(statement: ClauseElement) -> str:
    return str(statement.compile(dialect=_DIALECT, compile_kwargs={"literal_binds": True})).strip()


def quote_identifier(name: str) -> str:
    """Quote an SQL identifier. Raises InvalidRequest if it is empty, too long or contains NUL."""
    if not name or "\0" in name or len(name.encode()) > _MAX_IDENTIFIER_BYTES:
        raise InvalidRequest(
            f'storage "postgresql": a table name must be 1 to {_MAX_IDENTIFIER_BYTES} bytes long: {name!r}'
        )
    return _DIALECT.identifier_preparer.quote_identifier(name)
