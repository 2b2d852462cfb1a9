"""Records that a request relies on Caveau accepting what Vault rejects, so that a dev server can log it.

This never changes a response. On other servers, a call costs one lookup of a context variable.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar

COMPOSED_HEADER = "X-Caveau-Composed"
"""With the value ``true``, Caveau's own tools have composed the request, so it is not compared with Vault."""
MISSING_ROUTE = "the community edition lacks the route"
_MAX_REASONS = 10  # also bounds a background task, which inherits the context of the request that started it

_reasons: ContextVar[list[str] | None] = ContextVar("reasons", default=None)


def vault_would_reject(reason: str, *, when: bool = True) -> None:
    """Record why Vault would reject the current request. ``reason`` is logged, so it must not contain a value.

    Call this only for what the client has sent, and not from code that also reads stored data.
    """
    reasons = _reasons.get() if when else None
    if reasons is not None and reason not in reasons and len(reasons) < _MAX_REASONS:
        reasons.append(reason)


def is_compared_with_vault() -> bool:
    """Return whether ``vault_would_reject`` has an effect. Check this before work that only finds a reason."""
    return _reasons.get() is not None


@contextmanager
def collect_reasons() -> Iterator[list[str]]:
    """Yield the list to which ``vault_would_reject`` adds during the block."""
    reasons: list[str] = []
    token = _reasons.set(reasons)
    try:
        yield reasons
    finally:
        _reasons.reset(token)
