"""The tests of the setup share the fixtures of the CLI's tests."""

from caveau.tests.cli.conftest import at_server, bao, caveau, certificate, home, https, server  # noqa: F401
