"""Output of ``secrets`` and ``auth`` that ``bao`` does not print."""

from __future__ import annotations

import pytest

from ..conftest import Runner
from ..stub import Answer, serving


@pytest.mark.parametrize("noun", ["secrets", "auth"])
def test_disable_shows_what_the_server_still_does(caveau: Runner, noun: str) -> None:
    with serving(Answer(200, {"warnings": ["deleted in the background"]})) as stub:
        result = caveau(noun, "disable", f"-address={stub.address}", "large")
    assert (result.code, result.out.startswith("Success! Disabled")) == (0, True)
    assert "deleted in the background" in result.err
