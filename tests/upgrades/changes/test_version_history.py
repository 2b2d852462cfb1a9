"""As text, 0.10.0 sorts before 0.9.0."""

import re

import pytest
from caveau.tests.support.released import V0_9, parameter
from caveau.version import RELEASE

from .comparison import CURRENT, Release
from .installation import Installation
from .test_last_backup import STORAGE

pytestmark = [pytest.mark.heavy, pytest.mark.slow]


@pytest.mark.parametrize("release", [parameter(V0_9)], indirect=True)
def test_the_version_of_an_upgrade_is_listed_last(release, tmp_path):
    with (old := Installation(release, tmp_path, STORAGE)).running():
        assert "0.9.0" in old.caveau("version-history").stdout
    with (new := Installation(Release(CURRENT), tmp_path, STORAGE, old.token)).running():
        builds = new.caveau("version-history").stdout.partition("Caveau Version")[2]
    assert re.findall(r"^[\d.]+", builds, re.MULTILINE) == ["0.9.0", RELEASE]
