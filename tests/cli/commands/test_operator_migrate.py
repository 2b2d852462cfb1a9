"""``operator migrate``: output and exit codes. The copied data is tested in
``tests/server/offline/test_migrate.py``.
"""

import sqlite3
from contextlib import closing

import pytest
from caveau.tests.common.logs.test_logs import _restore  # noqa: F401  # the command sets up the log of this process


@pytest.fixture
def plan(tmp_path):
    file = tmp_path / "migrate.hcl"
    file.write_text(
        f'storage_source "sqlite" {{ path = "{tmp_path}/old.db" }}\n'
        f'storage_destination "sqlite" {{ path = "{tmp_path}/new.db" }}\n'
    )
    return file


def test_copies(caveau, plan, tmp_path):
    nothing = caveau("operator", "migrate", f"-config={plan}")
    assert (nothing.code, nothing.out) == (2, "")
    assert "the source is empty" in nothing.err
    with closing(sqlite3.connect(tmp_path / "old.db")) as old:
        old.execute("INSERT INTO kv VALUES ('namespaces/root/sys/policy/app', x'00')")
        old.commit()
    output = caveau("operator", "migrate", f"-config={plan}").out
    assert output.splitlines()[2].split() == ["policies", "1"]
    assert output.endswith("\nSuccess! All of the keys have been migrated.\n")
    again = caveau("operator", "migrate", f"-config={plan}")
    assert (again.code, again.err) == (2, "Error migrating: the destination is not empty: use an empty store\n")
    reset = caveau("operator", "migrate", f"-config={plan}", "-reset")
    assert (reset.code, reset.out) == (0, "Success! Migration lock reset (if it was set).\n")


@pytest.mark.parametrize(
    ("arguments", "code", "message"),
    [
        ((), 1, "Must specify exactly one config path using -config"),
        (("-config=/nowhere",), 2, "cannot be read"),
        (("-config=x", "-max-parallel=0"), 1, "-max-parallel"),
        (("-config=x", "-log-level=loud"), 1, "Unknown log level: loud"),
    ],
)
def test_usage_errors(caveau, arguments, code, message):
    result = caveau("operator", "migrate", *arguments)
    assert result.code == code
    assert message in result.err
