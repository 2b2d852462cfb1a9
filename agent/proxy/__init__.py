"""The agent's API proxy, which forwards requests to the server, with the auto-auth token if configured."""

from .proxy import Proxy

__all__ = ["Proxy"]
