"""What a client learns about a setting that was tried."""

from caveau.framework.messages import Trial
from caveau.framework.trials import run_trial


async def test_the_text_of_an_unexpected_error_does_not_reach_the_client():
    async def connect():
        raise ValueError("cannot parse postgresql://admin:hunter2@127.0.0.1")

    (warning,) = await run_trial(Trial("connecting", connect, ()))
    assert "failed: ValueError" in warning
    assert "hunter2" not in warning
