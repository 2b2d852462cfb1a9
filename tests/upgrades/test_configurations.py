"""A server or agent configuration that a previous release accepted still starts."""

from __future__ import annotations

import json
import subprocess

import pytest
from caveau.tests.support.released import RELEASES, parameter, python, release_number

from . import configurations
from .accepted import CONFIGURATIONS, unexplained

pytestmark = pytest.mark.heavy


def _names_in_use(releases, release):
    """Return the directives that a configuration for a release may contain: those of Vault, and those of the last
    build with its number. A release ignores the directives of later ones, but nobody could have written them yet."""
    number = release_number(releases[release])
    latest = [folder for folder in releases.values() if release_number(folder) == number][-1] / "caveau"
    source = "".join(file.read_text() for file in (*latest.glob("server/config/*.py"), *latest.glob("agent/*.py")))
    return {
        place: [name for name in names if name in source or name in configurations.PLACES[place][2]]
        for place, names in configurations.names().items()
    }


@pytest.mark.slow
@pytest.mark.parametrize("release", [*map(parameter, RELEASES)])
def test_configurations_that_a_release_accepted_are_still_accepted(releases, release, tmp_path):
    command = [*python(releases[release]), "-P", configurations.__file__]
    names = json.dumps(_names_in_use(releases, release))
    output = subprocess.check_output(command, input=names, text=True, cwd=tmp_path)
    accepted = json.loads(output)
    assert {label.partition(":")[0] for label, _ in accepted} == configurations.PLACES.keys()
    regressions = [
        f"{label} => {problem}"
        for label, text in accepted
        if (problem := configurations.problem(label, text, tmp_path))
    ]
    problems = unexplained(release, regressions, CONFIGURATIONS)
    assert not problems, "\n".join(problems)
