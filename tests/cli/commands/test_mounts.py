"""Output of ``secrets`` and ``auth`` that ``bao`` does not print."""

import pytest

from ..conftest import Runner
from ..stub import StubResponse, serving


@pytest.mark.parametrize("noun", ["secrets", "auth"])
def test_disable_prints_the_warnings_of_the_server(caveau: Runner, noun: str) -> None:
    with serving(StubResponse(200, {"warnings": ["deleted in the background"]})) as stub:
        result = caveau(noun, "disable", f"-address={stub.address}", "large")
    assert (result.code, result.out.startswith("Success! Disabled")) == (0, True)
    assert "deleted in the background" in result.err
