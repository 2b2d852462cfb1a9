"""The verification and the repair of damaged storage, with a real server and its commands."""

import base64
import shutil
import sqlite3
from contextlib import closing

import pytest
from caveau.tests.support.installation import Node, mount

pytestmark = pytest.mark.long


@pytest.fixture
def node(tmp_path):
    return Node(tmp_path)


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


def test_a_repair_does_not_make_a_revoked_certificate_valid(node):
    with node.running() as api:
        certificate = revoke_a_certificate(api)
    node.destroy("*/revoked/*")
    node.repair_files()
    with node.running() as api:
        reply = api.call("GET", certificate)
    assert reply.status == 500 or reply.data["revocation_time"]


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


def test_a_repair_does_not_undo_the_restriction_of_a_role(node):
    with node.running() as api:
        revoke_a_certificate(api)
        node.save_snapshot()
        api.write("pki/roles/web", {"allowed_domains": "example.com", "key_type": "ec"})
    node.destroy("*/role*/web")
    with node.running() as api:
        node.repair_from_snapshot()
        issued = api.call("POST", "pki/issue/web", {"common_name": "bank", "ttl": "1h"})
    assert not issued.ok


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


def test_a_repair_that_would_lock_everybody_out_changes_nothing(node):
    with node.running() as api:
        api.log_in("ann")
        node.save_snapshot()
    node.database.write_bytes(bytes(node.database.stat().st_size))
    result = node.caveau("operator", "repair", f"-config={node.config_file}", "-snapshot=old.snap")
    assert (result.returncode, any(node.database.read_bytes())) == (1, False)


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


def test_a_lost_restriction_is_not_silently_lifted(node):
    with node.running() as api:
        mount(api, "kv", version="2")
        write_versions(api, "wifi", "1")
        api.write("kv/config", {"cas_required": True})
    node.destroy("*/logical/*/config")
    node.repair_files()
    with node.running() as api:
        overwritten = api.call("POST", "kv/data/wifi", {"data": {"value": "2"}})
    assert not overwritten.ok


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


def crash(node, tmp_path):
    """Return a copy of the files of the running node, as a crash would leave them."""
    return shutil.copytree(node.data, tmp_path / "crashed")


def use_files(node, *directories):
    """Empty the data directory, and copy each of ``directories`` into it."""
    shutil.rmtree(node.data)
    for directory in directories:
        shutil.copytree(directory, node.data, dirs_exist_ok=True)


def test_an_outdated_value_is_reported(node):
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
    assert health.get("storage_writes_lost")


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


def test_a_file_that_sqlite_has_compacted_is_intact(node):
    with node.running() as api:
        mount(api, "kv")
    with closing(sqlite3.connect(node.database)) as database:
        database.execute("VACUUM")
    with node.running():
        node.succeed("operator", "verify")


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


def test_a_backup_is_not_mixed_with_a_newer_write_ahead_log(node, backup_and_later_files):
    backup, later = backup_and_later_files
    use_files(node, later, backup)
    has_started, _ = node.start_once()
    assert not has_started


def test_a_node_starts_after_a_crash_and_from_a_backup_in_an_empty_directory(node, backup_and_later_files):
    for files, value in zip(backup_and_later_files, ("backup", "later"), strict=True):
        use_files(node, files)
        with node.running() as api:
            assert api.read("kv/wifi") == {"value": value}
