"""What the other commands know about a host that syncs."""

import sys

from caveau.cli.completion import completions


def test_a_move_or_a_deletion_names_the_projects_that_lose_the_secret(host, monkeypatch):
    host.sync("add", "secret/nas/app")
    host.server.seed({"secret/nas": {"a": "b"}})
    assert "(nas)" not in host.caveau("kv", "move", "secret/nas", "secret/namesake")  # the secret, and not the folder
    assert "app (nas)" in host.caveau("kv", "move", "secret/nas", "secret/box")
    assert "(nas)" not in host.caveau("kv", "move", "secret/box", "secret/nas")
    monkeypatch.setattr(sys.stdout, "isatty", lambda: True, raising=False)
    assert "(nas)" not in host.caveau("kv", "metadata", "delete", "secret/namesake")
    assert "app (nas)" in host.caveau("kv", "metadata", "delete", "secret/nas/app")


def test_paths_are_completed_with_the_credential_of_the_machine(host, monkeypatch):
    monkeypatch.setenv("VAULT_TOKEN", "expired")
    monkeypatch.setattr("caveau.cli.server_names._TIMEOUT_SECONDS", 120)
    for start in ("caveau sync add ", "caveau exec -secret "):
        line = f"{start}secret/nas/a"
        assert completions(line, len(line)) == ["secret/nas/app"]
