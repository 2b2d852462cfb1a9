import pytest


@pytest.fixture(autouse=True)
def _loop_never_blocks() -> None:
    """Disable the check for a blocked event loop: nothing else waits on a benchmark's loop while it does blocking
    I/O.
    """
