"""``caveau setup -restore`` replaces the data only if it is damaged, and not if it cannot be checked."""

import errno
import sqlite3
from contextlib import ExitStack, closing
from pathlib import Path

import pytest
from caveau.cli.errors import CommandError
from caveau.installer.damaged_data import stop_if_damaged
from caveau.installer.site import Site
from caveau.server.damage.stopped.keys import KeyRecovery, KeysDoNotFit
from caveau.storage.location import Location
from caveau.storage.sqlite_file.schema import FORMAT
from caveau.tests.server.damage.stopped.conftest import record_history
from caveau.tests.storage.damage.stores import contents, overwrite
from caveau.tests.storage.full_disk import file_size_limit


class RecordingService:
    running = True

    def is_running(self):
        return self.running

    def stop(self):
        self.running = False

    def start(self, *, restart):
        self.running = True


@pytest.fixture(scope="module")
def history(tmp_path_factory):
    return record_history(tmp_path_factory.mktemp("history"))


@pytest.fixture
def site(history, tmp_path):
    site = Site(tmp_path, tmp_path, False, (), 8200)
    history.write("raft", site.data)
    site.config_file.write_text(
        f'storage "raft" {{ path = "{site.data}" }}\n'
        'listener "tcp" {\n address = "127.0.0.1:8200"\n tls_disable = true\n}\n'
        'api_addr = "http://127.0.0.1:8200"\ncluster_addr = "https://127.0.0.1:8201"\n'
    )
    return site


def raising(error):
    def fail(*arguments, **options):
        raise error

    return fail


@pytest.mark.parametrize(
    ("cause", "message"),
    [
        ("nothing", "its data is intact"),
        ("lock", "in use by another process"),
        ("full disk", "Cannot check whether the data is damaged"),
        ("permissions", "Cannot check whether the data is damaged: .*Permission denied"),
        ("newer version", "Cannot check whether the data is damaged: .*newer Caveau"),
        ("configuration", "Cannot check whether the data is damaged"),
        ("wrong key", "Cannot check whether the data is damaged: wrong key"),
    ],
)
def test_an_error_is_not_damage(site, monkeypatch, cause, message):
    location, service = Location.find(site.data), RecordingService()
    if cause == "newer version":
        with closing(sqlite3.connect(location.database)) as database:
            database.execute(f"PRAGMA user_version = {FORMAT + 1}")
    elif cause == "configuration":
        site.config_file.write_text("storage {")
    elif cause == "permissions":  # root, who may run the tests, cannot be denied access
        monkeypatch.setattr(Path, "mkdir", raising(PermissionError(errno.EACCES, "Permission denied")))
    elif cause == "wrong key":
        monkeypatch.setattr(KeyRecovery, "run", raising(KeysDoNotFit("wrong key")))
    before = contents(site.data)
    with ExitStack() as stack, pytest.raises(CommandError, match=message):  # noqa: PT012
        if cause in ("lock", "full disk"):
            stack.enter_context(location.locked() if cause == "lock" else file_size_limit(0))
        stop_if_damaged(site, service)
    assert service.running
    assert contents(site.data) == before


@pytest.mark.parametrize("damage", ["page", "state file", "all files"])
def test_damaged_data_is_replaced(site, damage):
    location, service = Location.find(site.data), RecordingService()
    if damage == "page":
        overwrite(location.database, 4096, bytes(4096))
    else:
        for file in location.data_files() if damage == "all files" else [location.database]:
            file.unlink()
    stop_if_damaged(site, service)
    assert not service.running
