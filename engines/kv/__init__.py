"""The key-value secrets engine, version 1 (``v1.py``) and version 2 (the other modules, combined in ``v2.py``)."""

from ...common.errors import InvalidRequest
from ...framework.engine import Context, Engine
from .v1 import KvV1
from .v2 import KvV2

__all__ = ["KvV1", "KvV2", "factory"]


def factory(context: Context) -> Engine:
    """Create the engine of a mount. Its option ``version`` is 1 (the default) or 2."""
    version = context.options.get("version") or "1"
    if version == "1":
        return KvV1(context)
    if version == "2":
        return KvV2(context)
    raise InvalidRequest(f"unsupported KV version {version[:32]!r}: use 1 or 2")
