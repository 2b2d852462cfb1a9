"""``operator raft recover``: only the surviving node with the newest log may continue."""

import asyncio
from pathlib import Path

import pytest
from caveau.storage.raft.driver import Driver
from caveau.storage.raft.interface import Server
from caveau.storage.raft.repair import force, inspect

MEMBERS = [Server(name, f"127.0.0.1:{port}") for name, port in (("a", 8201), ("b", 8211), ("c", 8221))]


async def append_entries(path: Path, node: str, entries: int) -> None:
    """Append ``entries`` entries to the Raft log in the node's directory."""
    engine = Driver(node, path)
    await engine.open()
    for number in range(entries):
        await engine.propose({f"k{number}": b"v"})
    await engine.close()


@pytest.fixture
def survivors(tmp_path: Path) -> tuple[Path, Path]:
    """The directories of two surviving nodes of three. The second has the longer log."""

    async def make() -> None:
        for node, entries in (("a", 3), ("b", 5)):
            path = tmp_path / node
            engine = Driver(node, path)
            await engine.bootstrap("127.0.0.1:1")
            await append_entries(path, node, entries)
            await asyncio.to_thread(force, path, MEMBERS)
            await asyncio.to_thread((path / "node-id").write_text, f"{node}\n")

    asyncio.run(make())
    return tmp_path / "a", tmp_path / "b"


def test_the_most_recent_survivor_continues_alone(caveau, survivors):
    behind, ahead = survivors
    result = caveau("operator", "raft", "recover", "-cluster-addr=127.0.0.1:9", str(ahead), str(behind), stdin="yes\n")
    assert result.code == 0, result.err
    assert "a at 127.0.0.1:8201" in result.out
    assert "Success! b is now a cluster of one node" in result.out
    assert "1 of 3 voters cannot be compared" in result.err
    assert inspect(ahead).configuration.servers == (Server("b", "127.0.0.1:9"),)
    asyncio.run(append_entries(ahead, "b", 1))


def test_a_newer_log_is_not_lost(caveau, survivors):
    behind, ahead = survivors
    result = caveau("operator", "raft", "recover", "-yes", str(behind), str(ahead))
    assert result.code == 1
    assert f"Cannot recover: {ahead} has a newer log" in result.err
    assert "on the node b instead" in result.err
    assert len(inspect(behind).configuration.servers) == 3


def test_nothing_changes_without_confirmation(caveau, survivors):
    behind, _ = survivors
    result = caveau("operator", "raft", "recover", str(behind), stdin="\n")
    assert (result.code, result.err.splitlines()[-1]) == (1, "Nothing was changed.")
    assert len(inspect(behind).configuration.servers) == 3


def test_a_missing_node_id_file_requires_the_flag(caveau, survivors):
    behind, _ = survivors
    (behind / "node-id").unlink()
    result = caveau("operator", "raft", "recover", "-yes", str(behind))
    assert result.code == 1
    assert "-node-id must be one of the members of the cluster: a, b, c" in result.err
    assert caveau("operator", "raft", "recover", "-yes", "-node-id=x", str(behind)).code == 1
    assert caveau("operator", "raft", "recover", "-yes", "-node-id=a", str(behind)).code == 0
    assert [server.id for server in inspect(behind).configuration.servers] == ["a"]


def test_a_directory_without_a_node_is_rejected(caveau, tmp_path):
    result = caveau("operator", "raft", "recover", "-yes", str(tmp_path / "none"))
    assert (result.code, "Raft data directory not found" in result.err) == (1, True)
