"""As text, 0.10.0 sorts before 0.9.0."""

import re

import pytest
from caveau.tests.support import released
from caveau.tests.support.installation import FILE_STORAGE, Installation
from caveau.tests.support.released import V0_9
from caveau.version import RELEASE

pytestmark = pytest.mark.slow


@pytest.mark.long
def test_the_version_of_an_upgrade_is_listed_last(tmp_path):
    with (old := Installation(tmp_path, FILE_STORAGE, program=released.command(V0_9))).running():
        assert "0.9.0" in old.caveau("version-history").stdout
    with (new := Installation(tmp_path, FILE_STORAGE, old.token)).running():
        builds = new.caveau("version-history").stdout.partition("Caveau Version")[2]
    assert re.findall(r"^[\d.]+", builds, re.MULTILINE) == ["0.9.0", RELEASE]
