"""hvac against the cubbyhole secrets engine."""

import hvac
import pytest


@pytest.mark.parametrize("dev_server", ["caveau"], indirect=True)
def test_only_the_token_that_wrote_a_secret_reads_it(root: hvac.Client, name: str) -> None:
    root.write_data(f"cubbyhole/{name}", data={"text": "hello"})
    assert root.read(f"cubbyhole/{name}")["data"] == {"text": "hello"}
    root.token = root.auth.token.create()["auth"]["client_token"]
    assert root.read(f"cubbyhole/{name}") is None
