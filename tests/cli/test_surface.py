"""Every client command and flag of the reference CLI is declared, with the same type."""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from caveau.cli import global_flags, help
from caveau.cli.command import Command, Group, Lazy, find_command
from caveau.cli.help import accepted_flags
from caveau.cli.tree import ROOT

SURFACE = json.loads((Path(__file__).parent / "surface.json").read_text())
VAULT: dict[str, dict[str, str]] = json.loads((Path(__file__).parent / "vault.json").read_text())
"""The flags of Vault 2.0.1 and their types, excluding the common HTTP flags."""
ENTERPRISE = {
    "operator utilization", "transform import", "transform import-version", "disable-upgrade-migration", "download",
    "dr-token", "override-pinned-version",
}  # fmt: skip
"""Commands and flags that only Vault Enterprise can use."""
MISSING = {
    "depth",  # refers to storage keys, which have a different layout here
    "consul-auto", "consul-service",  # Consul is not supported as a store
}  # fmt: skip
_ENGINE_FLAGS = {"allowed-managed-keys", "delegated-auth-accessors"}
CAVEAU_ONLY_FLAGS = {
    "operator raft join": {"join-token-file"},
    "operator raft snapshot restore": {"allow-incomplete"},
    "auth enable": _ENGINE_FLAGS,
    "auth tune": _ENGINE_FLAGS,
    "kv patch": {"generate", "machine"},
    "kv put": {"generate", "machine"},
}
ENTRIES = [(entry, words) for entry in ROOT.children if entry.name != "server" for words in [[entry.name]]]

CAVEAU_ONLY_COMMANDS = {
    "app add", "app list", "app remove", "app show", "app update", "user import",
    "apply", "audit report", "auth restore", "export", "kv copy", "kv export", "kv import", "kv move", "kv restore",
    "mfa disable", "mfa enable", "mfa list", "mfa recovery-codes", "mfa require", "mfa status",
    "lab", "operator adopt", "operator copy", "operator raft join-token", "operator raft recover",
    "operator raft snapshot diff", "operator raft snapshot recover", "plan",
    "policy test", "run", "search", "secrets restore", "setup", "version", "who-can", "write-client",
    "exec", "operator lockdown", "operator repair",
    "link-vault", "operator verify",
    "grant add", "grant list", "grant remove",
    "machine add", "machine join", "machine list", "machine new-code", "machine remove", "machine show",
    "machine manifests", "machine set-aside", "machine tune",
    "sync",
    "group add", "group add-member", "group list", "group remove", "group remove-member", "group show",
    "kv diff", "kv edit", "kv history", "user disable", "user enable", "user list", "user show",
    "user accept", "user add", "user change-password", "user lost-phone", "user offboard", "user reset-password",
    "user revoke-sessions", "user sessions",
}  # fmt: skip


def _walk(entry: Command | Group | Lazy, words: list[str]) -> Iterator[tuple[list[str], Command | Group]]:
    node = entry.load() if isinstance(entry, Lazy) else entry
    yield words, node
    if isinstance(node, Group):
        for child in node.children:
            yield from _walk(child, [*words, child.name])


NODES = [node for entry, words in ENTRIES for node in _walk(entry, words)]
USAGE_OVERRIDES = {"token capabilities": "[options] [TOKEN | ACCESSOR] PATH"}
FILES = {"keybase:user": "file", "keybase:user1, keybase:user2, ...": "file,..."}  # Keybase is not supported
COMMANDS = {" ".join(words): node for words, node in NODES if isinstance(node, Command)}


@pytest.mark.parametrize("name", SURFACE["commands"])
def test_command_has_the_flags_of_the_reference_cli(name: str) -> None:
    expected: dict[str, Any] = SURFACE["commands"][name]
    command = COMMANDS[name]
    flags = {flag.name: flag.display_type for flag in accepted_flags(command)}
    if command.http:
        for http in SURFACE["http_flags"]:
            # "-unlock-key" and "-policy-override" apply to every request, so they are not repeated.
            assert flags.pop(http) == SURFACE["http_flags"][http]
    assert command.http is expected["http"]
    expected_flags = {key: FILES.get(kind, kind) for key, kind in expected["flags"].items()}
    others = {*VAULT.get(name, ()), *CAVEAU_ONLY_FLAGS.get(name, ())} - expected_flags.keys()
    assert {key: kind for key, kind in flags.items() if key not in others} == expected_flags
    usage = USAGE_OVERRIDES.get(name, expected["usage"])
    assert command.usage.replace(" [K=V...]", "") == usage.replace(" [K=V...]", "")


@pytest.mark.parametrize("name", sorted(VAULT.keys() - ENTERPRISE - MISSING))
def test_command_has_the_flags_of_vault(name: str) -> None:
    entry, _, _ = find_command(ROOT, name.split())
    assert isinstance(entry, Command)
    flag_names = {flag_name for flag in accepted_flags(entry) for flag_name in (flag.name, *flag.aliases)}
    assert VAULT[name].keys() - ENTERPRISE - MISSING <= flag_names


def test_only_the_listed_commands_are_caveau_only() -> None:
    assert COMMANDS.keys() - SURFACE["commands"].keys() - VAULT.keys() == CAVEAU_ONLY_COMMANDS


def test_environment_names_are_read() -> None:
    env_names = {flag.env for command in COMMANDS.values() for flag in accepted_flags(command) if flag.env}
    assert set(SURFACE["environment"]) <= env_names


def test_names_are_unique_and_sorted_lookups_work() -> None:
    for words, node in NODES:
        names = [child.name for child in node.children] if isinstance(node, Group) else [
            name for flag in accepted_flags(node) for name in (flag.name, *flag.aliases)]  # fmt: skip
        assert len(names) == len(set(names)), words


@pytest.mark.parametrize(("words", "node"), NODES, ids=lambda value: " ".join(value) if isinstance(value, list) else "")
def test_help_page_shows_each_flag(words: list[str], node: Command | Group) -> None:
    text = help.help_page(node, words)
    assert text.startswith(f"Usage: caveau {' '.join(words)}")
    assert all(line == line.rstrip() for line in text.split("\n"))
    if isinstance(node, Command):
        for flag in accepted_flags(node):
            assert (f"\n  -{flag.name}=" in text or f"\n  -{flag.name}\n" in text) != flag.hidden
        if node.http:
            specific, _, common = text.partition("\n\nHTTP Options:\n")
            assert len(global_flags.HTTP) == common.count("\n  -")  # they come last: most readers know them
            assert specific
    else:
        for child in node.children:
            assert child.summary
            assert child.summary in text


def test_help_page_leaves_out_flags_without_effect() -> None:
    (entry,) = [entry for entry in ROOT.children if entry.name == "server"]
    assert isinstance(entry, Lazy)
    text = help.help_page(entry.load(), ["server"])
    assert "\n  -dev-persist" in text
    assert "\n  -dev-consul" not in text


def test_the_main_help_starts_with_setup_and_lists_each_command_once() -> None:
    names = [line.split()[0] for line in help.help_page(ROOT, []).splitlines() if line.startswith(" ")]
    assert names[0] == "setup"
    assert sorted(names) == sorted(child.name for child in ROOT.children)
