"""The host's commands share the fixtures of the agent's tests."""

from caveau.tests.agent.conftest import _no_cloud, home  # noqa: F401
