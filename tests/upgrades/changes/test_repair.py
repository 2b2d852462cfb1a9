"""The verification and the repair of damaged storage, with each release's own server and commands."""

import base64
import shutil
import sqlite3
from contextlib import closing
from pathlib import Path

import pytest
from caveau.tests.cli.setup.test_recovery import Home
from caveau.tests.support.released import V0_2, V0_3, V0_4

from .comparison import compared_with
from .installation import Installation

pytestmark = pytest.mark.long


class Node(Installation):
    """A single node, with commands that change its files while it is stopped."""

    def __init__(self, release, home):
        super().__init__(release, home, 'storage "sqlite" { path = "$HOME/data/caveau.db" }')
        self.data = home / "data"
        self.data.mkdir()
        self.database = self.data / "caveau.db"

    def entries(self, pattern):
        with closing(sqlite3.connect(self.database)) as database:
            entries = dict(database.execute("SELECT k, v FROM entries WHERE k GLOB ?", (pattern,)))
        if not entries:
            pytest.fail(f"no entry matches {pattern}")
        return entries

    def replace(self, pattern, change):
        """Replace the value of each matching entry with the result of ``change``. None deletes the entry."""
        changed = [(key, change(value)) for key, value in self.entries(pattern).items()]
        with closing(sqlite3.connect(self.database)) as database, database:
            database.executemany("INSERT INTO entries VALUES (?, ?)", changed)

    def destroy(self, pattern):
        """Damage entries so that nothing shows which write they came from."""
        self.replace(pattern, lambda value: value[:5] + b"\xee" * (len(value) - 5))

    def succeed(self, *arguments):
        if (result := self.caveau(*arguments)).returncode:
            pytest.fail(result.stdout + result.stderr)

    def save_snapshot(self):
        self.succeed("operator", "raft", "snapshot", "save", "old.snap")

    def repair_files(self, *flags):
        self.succeed("operator", "repair", f"-config={self.config_file}", *flags)

    def repair_from_snapshot(self):
        self.caveau("operator", "verify", "-repair", "-snapshot=old.snap")


@pytest.fixture
def node(release, tmp_path):
    return Node(release, tmp_path)


def mount(api, kind, **options):
    api.write(f"sys/mounts/{kind}", {"type": kind, "options": options})


def write_versions(api, name, *values):
    for value in values:
        api.write(f"kv/data/{name}", {"data": {"value": value}})


def revoke_a_certificate(api):
    """Mount a CA, and return the path of a certificate that it has revoked."""
    mount(api, "pki")
    api.write("pki/root/generate/internal", {"common_name": "CA", "key_type": "ec"})
    api.write("pki/roles/web", {"allow_any_name": True, "key_type": "ec"})
    serial = api.write("pki/issue/web", {"common_name": "web", "ttl": "1h"}).data["serial_number"]
    api.write("pki/revoke", {"serial_number": serial})
    return f"pki/cert/{serial}"


# Whole objects


@compared_with(V0_2)
def test_a_repair_does_not_make_a_revoked_certificate_valid(release, node):
    with node.running() as api:
        certificate = revoke_a_certificate(api)
    node.destroy("*/revoked/*")
    node.repair_files()
    with node.running() as api:
        reply = api.call("GET", certificate)
    with release.fixed():
        assert reply.status == 500 or reply.data["revocation_time"]


@compared_with(V0_2)
def test_the_metadata_of_an_unchanged_secret_comes_from_the_snapshot(node):
    with node.running() as api:
        mount(api, "kv", version="2")
        write_versions(api, "wifi", "1", "2")
        metadata = api.read("kv/metadata/wifi")
        node.save_snapshot()
    node.destroy("*/metadata/wifi")
    with node.running() as api:
        node.repair_from_snapshot()
        assert api.read("kv/metadata/wifi") == metadata
        assert api.read("kv/data/wifi")["data"] == {"value": "2"}


# Older versions


@compared_with(V0_2)
def test_a_repair_does_not_undo_the_restriction_of_a_role(release, node):
    with node.running() as api:
        revoke_a_certificate(api)
        node.save_snapshot()
        api.write("pki/roles/web", {"allowed_domains": "example.com", "key_type": "ec"})
    node.destroy("*/role*/web")
    with node.running() as api:
        node.repair_from_snapshot()
        issued = api.call("POST", "pki/issue/web", {"common_name": "bank", "ttl": "1h"})
    with release.fixed():
        assert not issued.ok


@compared_with(V0_2)
def test_an_exact_copy_of_a_key_and_an_older_secret_need_no_flag(node):
    with node.running() as api:
        mount(api, "kv")
        mount(api, "transit")
        api.write("kv/wifi", {"value": "old"})
        plaintext = {"plaintext": base64.b64encode(b"text").decode()}
        ciphertext = api.write("transit/encrypt/app", plaintext).data["ciphertext"]
        node.save_snapshot()
        api.write("kv/wifi", {"value": "new"})
    node.destroy("*/logical/*/wifi")
    node.replace("*/logical/*/app", lambda value: value[:20] + bytes(8) + value[28:])
    with node.running() as api:
        node.repair_from_snapshot()
        assert api.read("kv/wifi") == {"value": "old"}
        assert api.write("transit/decrypt/app", {"ciphertext": ciphertext}).data == plaintext


@compared_with(V0_4)
def test_a_repair_that_would_lock_everybody_out_changes_nothing(release, node):
    with node.running() as api:
        api.log_in("ann")
        node.save_snapshot()
    node.database.write_bytes(bytes(node.database.stat().st_size))
    result = node.caveau("operator", "repair", f"-config={node.config_file}", "-snapshot=old.snap")
    with release.fixed():
        assert (result.returncode, any(node.database.read_bytes())) == (1, False)


@compared_with(V0_4)
def test_a_stopped_server_gets_an_older_secret_without_a_flag(node):
    with node.running() as api:
        mount(api, "kv")
        api.write("kv/wifi", {"value": "old"})
        node.save_snapshot()
        api.write("kv/wifi", {"value": "new"})
    node.destroy("*/logical/*/wifi")
    node.repair_files("-snapshot=old.snap")
    with node.running() as api:
        assert api.read("kv/wifi") == {"value": "old"}


# Lost entries


@compared_with(V0_2)
def test_a_lost_restriction_is_not_silently_lifted(release, node):
    with node.running() as api:
        mount(api, "kv", version="2")
        write_versions(api, "wifi", "1")
        api.write("kv/config", {"cas_required": True})
    node.destroy("*/logical/*/config")
    node.repair_files()
    with node.running() as api:
        overwritten = api.call("POST", "kv/data/wifi", {"data": {"value": "2"}})
    with release.fixed():
        assert not overwritten.ok


@compared_with(V0_2)
def test_a_lost_secret_can_be_written_again_or_deleted(node):
    with node.running() as api:
        mount(api, "kv")
        for name in ("lost-1", "lost-2", "kept"):
            api.write(f"kv/{name}", {"value": "old"})
    node.destroy("*/lost-?")
    node.repair_files()
    with node.running() as api:
        api.write("kv/lost-1", {"value": "new"})
        api.require("DELETE", "kv/lost-2")
        assert [api.read(f"kv/{name}")["value"] for name in ("lost-1", "kept")] == ["new", "old"]
        assert api.call("GET", "kv/lost-2").status == 404


# Missing entries


@compared_with(V0_2)
def test_what_was_deleted_on_purpose_is_not_reported_as_missing(node):
    with node.running() as api:
        mount(api, "kv", version="2")
        api.write("kv/config", {"max_versions": 3})
        for name in ("pruned", "removed"):
            write_versions(api, name, *"12345")
        api.write("kv/destroy/pruned", {"versions": [3]})
        api.write("kv/delete/pruned", {"versions": [5]})
        api.require("DELETE", "kv/metadata/removed")
        api.write("kv/metadata/without-versions", {"max_versions": 1})
        revoke_a_certificate(api)
        api.require("DELETE", "pki/root")
        api.write("auth/token/revoke", {"token": api.log_in("ann")["client_token"]})
        api.require("DELETE", "sys/auth/userpass")
        node.succeed("operator", "verify")


# Files


def crash(node, tmp_path):
    """Return a copy of the files of the running node, as a crash would leave them."""
    return shutil.copytree(node.data, tmp_path / "crashed")


def use_files(node, *directories):
    """Empty the data directory, and copy each of ``directories`` into it."""
    shutil.rmtree(node.data)
    for directory in directories:
        shutil.copytree(directory, node.data, dirs_exist_ok=True)


# The digest


@compared_with(V0_3)
def test_an_outdated_value_is_reported(release, node):
    versions = []
    for capability in ("read", "deny"):
        with node.running() as api:
            api.write("sys/policies/acl/kids", {"policy": f'path "*" {{ capabilities = ["{capability}"] }}'})
        versions += node.entries("*/policy/kids").values()
    with closing(sqlite3.connect(node.database)) as database, database:  # like a disk, it changes nothing else
        ((row_id,),) = database.execute("SELECT rowid FROM commits")
        database.execute("UPDATE kv SET v = ? WHERE v = ?", versions)
        database.execute("UPDATE commits SET rowid = ?", (row_id,))
    with node.running() as api:
        node.caveau("operator", "verify")
        health = api.require("GET", "sys/health").body
    with release.fixed():
        assert health.get("storage_writes_lost")


@compared_with(V0_3)
def test_a_flipped_bit_in_the_tag_of_an_entry_raises_no_alarm(node):
    with node.running() as api:
        mount(api, "kv")
        api.write("kv/wifi", {"value": "x"})
        node.save_snapshot()
    (value,) = node.entries("*/wifi").values()
    node.database.write_bytes(node.database.read_bytes().replace(value, value[:-1] + bytes([value[-1] ^ 1])))
    with node.running() as api:
        node.succeed("operator", "verify", "-repair", "-snapshot=old.snap")
        node.succeed("operator", "verify")
        assert api.read("kv/wifi") == {"value": "x"}


@compared_with(V0_3)
def test_a_file_that_sqlite_has_compacted_is_intact(node):
    with node.running() as api:
        mount(api, "kv")
    with closing(sqlite3.connect(node.database)) as database:
        database.execute("VACUUM")
    with node.running():
        node.succeed("operator", "verify")


# Backups


@pytest.fixture
def backup_and_later_files(node, tmp_path):
    """A backup, and the files after a crash. Some writes between them are no longer in the write-ahead log."""
    with node.running() as api:
        mount(api, "kv")
        api.write("kv/wifi", {"value": "backup"})
    backup = shutil.copytree(node.data, tmp_path / "backup")
    with node.running() as api:
        for number in range(50):
            api.write(f"kv/{number}", {"value": "x"})
    with node.running() as api:
        api.write("kv/wifi", {"value": "later"})
        return backup, crash(node, tmp_path)


@compared_with(V0_2)
def test_a_backup_is_not_mixed_with_a_newer_write_ahead_log(release, node, backup_and_later_files):
    backup, later = backup_and_later_files
    use_files(node, later, backup)
    has_started, _ = node.start_once()
    with release.fixed():
        assert not has_started


@compared_with(V0_2)
def test_a_node_starts_after_a_crash_and_from_a_backup_in_an_empty_directory(node, backup_and_later_files):
    for files, value in zip(backup_and_later_files, ("backup", "later"), strict=True):
        use_files(node, files)
        with node.running() as api:
            assert api.read("kv/wifi") == {"value": value}


# setup -new-password


@pytest.fixture
def home(release, tmp_path):
    if Path("/run/systemd/system").exists():
        pytest.skip("would change this machine's own services")
    return Home(tmp_path, release.command)


@compared_with(V0_2)
def test_a_new_password_lets_a_disabled_administrator_log_in(release, home):
    with home.serving():
        home.log_in()
        entity = home.caveau("read", "-field=entity_id", "auth/token/lookup-self").stdout
        assert home.caveau("write", f"identity/entity/id/{entity}", "disabled=true").returncode == 0
    assert home.setup("-new-password").returncode == 0
    with home.serving():
        login = home.log_in()
    with release.fixed():
        assert login.returncode == 0


@compared_with(V0_2)
@pytest.mark.parametrize("setting", ["token_ttl=1h", "token_type=batch", "token_bound_cidrs=192.0.2.0/24"])
def test_a_new_password_succeeds_for_an_administrator_with_token_settings(home, setting):
    with home.serving():
        home.log_in()
        assert home.caveau("write", "auth/userpass/users/admin", setting).returncode == 0
    result = home.setup("-new-password")
    assert (result.returncode, [*home.shown]) == (0, ["Password"]), result.stderr
