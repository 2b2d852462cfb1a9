"""``caveau token`` with a real server."""

import json

import pytest

from ..conftest import Runner

pytestmark = [pytest.mark.peer, pytest.mark.usefixtures("at_server")]


@pytest.fixture
def token(caveau: Runner) -> dict[str, str]:
    """The ``auth`` block of a token that expires after at most two hours."""
    result = caveau("token", "create", "-policy=default", "-ttl=1h", "-explicit-max-ttl=2h", "-format=json")
    return json.loads(result.out)["auth"]


def test_the_capabilities_of_an_accessor(caveau: Runner, token: dict[str, str]) -> None:
    path = "auth/token/lookup-self"
    assert caveau("token", "capabilities", "-accessor", token["accessor"], path) == (0, "read\n", "")
    result = caveau("token", "capabilities", "-accessor", path)
    assert (result.code, result.out) == (1, "")
    assert "Not enough arguments" in result.err


@pytest.mark.parametrize("by", ["token", "accessor"])
def test_a_renewal_for_less_than_requested_can_count_as_failure(caveau: Runner, token: dict[str, str], by: str) -> None:
    target = ("-accessor", token["accessor"]) if by == "accessor" else (token["client_token"],)
    renew = ("token", "renew", "-fail-if-not-fulfilled")
    assert caveau(*renew, "-increment=30m", *target).code == 0
    assert caveau(*renew, *target).code == 0
    result = caveau(*renew, "-increment=9h", *target)
    assert (result.code, result.out) == (1, "")
    assert "instead of 9h" in result.err
    assert caveau("token", "renew", "-increment=9h", *target).code == 0


def test_a_wrapped_renewal_cannot_be_checked_for_fulfillment(caveau: Runner, token: dict[str, str]) -> None:
    result = caveau("token", "renew", "-fail-if-not-fulfilled", "-wrap-ttl=1m", token["client_token"])
    assert (result.code, result.out) == (2, "")
    assert "the response is wrapped" in result.err
