"""A server or agent configuration that a previous release accepted still starts."""

from __future__ import annotations

import json
import subprocess

import pytest
from caveau.tests.released import RELEASES, python

from . import configurations
from .accepted import CONFIGURATIONS, unexplained


@pytest.mark.slow
@pytest.mark.parametrize("release", RELEASES)
def test_configurations_that_a_release_accepted_are_still_accepted(releases, release, tmp_path):
    command = [*python(releases[release]), "-P", configurations.__file__]
    output = subprocess.check_output(command, input=json.dumps(configurations.names()), text=True, cwd=tmp_path)
    accepted = json.loads(output)
    assert {label.partition(":")[0] for label, _ in accepted} == configurations.PLACES.keys()
    regressions = [
        f"{label} => {problem}"
        for label, text in accepted
        if (problem := configurations.problem(label, text, tmp_path))
    ]
    problems = unexplained(release, regressions, CONFIGURATIONS)
    assert not problems, "\n".join(problems)
