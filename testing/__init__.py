"""A real server for test suites, as a Python class or as the pytest fixture ``caveau``.

This directory is shipped twice: as ``caveau.testing`` with the server, and as ``pytest_caveau`` without it (see
``pyproject.toml`` in this directory). It therefore imports nothing from the server, and runs on Python 3.9.
"""

from .server import ReceivedRequest, Server, UnusedFaultWarning, VaultWouldRejectWarning

__all__ = ["ReceivedRequest", "Server", "UnusedFaultWarning", "VaultWouldRejectWarning"]
