"""Failures of a plugin itself, as opposed to the errors that it reports for a request."""

from ..common.errors import CaveauError, Unavailable


class PluginNotStarted(Unavailable):
    """The plugin's process did not start, or did not complete the handshake."""


class PluginFailed(CaveauError):
    """A call failed with a gRPC error, or its response is not valid."""


class MethodNotImplemented(PluginFailed):
    """The plugin was built with an SDK that does not have the method yet."""


def error_text(error: CaveauError) -> str:
    """Describe an error for the ``err`` field of a reply. The text is never empty, which would mean success."""
    return str(error) or type(error).__name__
