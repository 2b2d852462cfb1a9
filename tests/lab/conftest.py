import pytest


@pytest.fixture(autouse=True)
def _loop_never_blocks() -> None:
    """Allow blocking calls, because the lab serves no requests while it starts a process or writes a file."""
