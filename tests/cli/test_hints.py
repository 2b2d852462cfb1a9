"""After common errors, the CLI suggests what to do next. Hints change neither standard output nor exit codes."""

import pytest
from caveau.cli.hints import suggest_commands
from caveau.cli.tree import ROOT
from caveau.tests.support.peers import Server

from .conftest import Runner
from .stub import StubResponse, serving

SEALED = StubResponse(503, {"errors": ["Vault is sealed"]})


@pytest.mark.parametrize(
    ("typed", "commands"),
    [
        ("logn", ["login"]),
        ("unseal", ["namespace unseal", "operator unseal"]),  # as in the first versions of Vault
        ("put", ["kv put"]),
        ("zz", []),
    ],
)
def test_similar_commands_are_suggested(typed: str, commands: list[str]) -> None:
    assert suggest_commands(ROOT, [], typed) == [f"caveau {command}" for command in commands]


def test_a_mistyped_command_gets_a_suggestion(caveau: Runner) -> None:
    result = caveau("kv", "gte", "secret/a")
    assert (result.code, result.out) == (1, "")
    assert result.err.startswith("Unknown command: caveau kv gte\nDid you mean: caveau kv get\n")


def test_a_mistyped_flag_gets_a_suggestion(caveau: Runner) -> None:
    assert caveau("kv", "get", "-feild=a", "secret/a").err.endswith("-feild\nDid you mean: -field\n")


@pytest.mark.parametrize(
    ("status", "step"),
    [
        ({"initialized": False, "sealed": True}, "run: caveau operator init"),
        ({"initialized": False, "sealed": True, "storage_type": "raft"}, "If it is joining a cluster, wait"),
        ({"initialized": True, "sealed": True}, "run: caveau operator unseal"),
        ({"initialized": True, "sealed": True, "recovery_seal": True}, "uses auto-unseal"),
    ],
)
def test_a_sealed_server_needs_a_next_step(caveau: Runner, status: dict[str, bool], step: str) -> None:
    for command in (("kv", "get", "secret/a"), ("read", "secret/a"), ("login", "hvs.x")):
        with serving(SEALED, StubResponse(200, status)) as stub:
            result = caveau(command[0], *command[1:-1], f"-address={stub.address}", command[-1])
        assert (result.code, result.out) == (2, "")
        assert "* Vault is sealed\n" in result.err
        assert step in result.err.splitlines()[-1]


def test_other_failures_send_no_extra_request(caveau: Runner) -> None:
    with serving(StubResponse(503, {"errors": ["the store does not answer"]})) as stub:
        assert caveau("read", f"-address={stub.address}", "secret/a").code == 2
    assert len(stub.requests) == 1


@pytest.mark.peer
@pytest.mark.usefixtures("at_server")
def test_paths_of_the_api_are_explained(caveau: Runner) -> None:
    hint = "caveau kv adds data/ and metadata/ automatically. For the API path {0}, use secret/hinted"
    for command in ("get", "list", "delete", "metadata get", "metadata delete"):
        result = caveau("kv", *command.split(), "secret/data/hinted")
        assert hint.format("secret/data/hinted") in result.err, command
        assert result.code == (0 if "delete" in command else 2)
    assert hint.format("secret/metadata/hinted") in caveau("kv", "list", "secret/metadata/hinted").err
    assert hint.format("secret/data/hinted") in caveau("kv", "put", "secret/data/hinted", "a=b").err
    for command in ("get", "delete", "metadata get", "metadata delete"):  # the secret exists now
        assert caveau("kv", *command.split(), "secret/data/hinted")[::2] == (0, "")


@pytest.mark.peer
def test_dry_runs_show_the_request_itself(caveau: Runner, at_server: Server) -> None:
    output = caveau("kv", "delete", "-output-curl-string", "secret/data/hinted").out
    assert output.startswith("curl -X DELETE")
    assert f"{at_server.address}/v1/secret/data/data/hinted" in output
