"""Plugins and test suites that were written for a previous release can still import and call everything."""

from __future__ import annotations

import json
import subprocess

import pytest
from caveau import framework
from caveau.framework import Engine, NoParams, Request
from caveau.tests.released import RELEASES, python

from . import describe_api
from .accepted import PYTHON_API, unexplained

DECORATORS = ("delete", "head", "list_", "patch", "read", "scan", "update")


def incompatibilities(released, current):
    """Describe each change from the ``released`` API to the ``current`` one that could break a caller."""
    for name, old in released.items():
        if name not in current:
            yield f"{name} is gone"
            continue
        new = current[name]
        kinds = {parameter: kind for parameter, kind, _ in new}
        old_required = {parameter for parameter, _, required in old if required}
        for position, (parameter, kind, _) in enumerate(old):
            if kind.startswith("VAR_"):
                if kind not in kinds.values():
                    yield f"{name} no longer takes *{parameter}"
            elif kind == "KEYWORD_ONLY":
                if parameter not in kinds and "VAR_KEYWORD" not in kinds.values():
                    yield f"{name} no longer takes {parameter}"
            elif parameter not in kinds:
                yield f"{name} no longer takes {parameter}"
            elif [entry[:2] for entry in new[position : position + 1]] != [[parameter, kind]]:
                yield f"{name} no longer takes {parameter} at position {position}"
        for parameter, _, required in new:
            if required and parameter not in old_required:
                yield f"{name} now requires {parameter}"


@pytest.mark.slow
@pytest.mark.parametrize("release", RELEASES)
def test_documented_names_and_arguments_still_exist(releases, release):
    output = subprocess.check_output([*python(releases[release]), "-P", describe_api.__file__], cwd=releases[release])
    released = json.loads(output)
    assert len(released) > 300
    assert unexplained(release, incompatibilities(released, describe_api.describe()), PYTHON_API) == []


def test_routes_take_the_keywords_of_the_first_release():
    flags = {
        "auth": True, "sudo": False, "writes": None, "external": False, "sealed": False, "exists": "", "hidden": False,
        "login": "", "node": "", "setting": "", "streams": False, "in_namespaces": False, "any_token": False,
    }  # fmt: skip

    async def handler(self, req: Request, p: NoParams) -> None:
        """Do nothing."""

    framework.route(op="update", template="general", **flags)(handler)
    for name in DECORATORS:
        getattr(framework, name)(template=name, **flags)(handler)
    routes = type("Plugin", (Engine,), {"handler": handler}).routes
    assert {route.template for route in routes} == {"general", *DECORATORS}
    assert {route.template for route in routes if route.writes} == {"general", "delete", "patch", "update"}


@pytest.mark.parametrize("name", DECORATORS)
def test_a_route_without_a_template_is_an_error(name):
    async def handler(self, req, p): ...

    for arguments in ((), (handler,)):  # @read() and @read
        with pytest.raises(TypeError, match="template"):
            getattr(framework, name)(*arguments)
