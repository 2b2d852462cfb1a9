"""Output of ``version-history`` that ``vault`` does not print."""

from ..conftest import Runner
from ..stub import StubResponse, serving


def test_the_history_of_versions_has_the_builds(caveau: Runner) -> None:
    builds = {"0.1.0+g1cfc2725": "2026-12-01T00:00:00Z", "0.1.0+g669ea584": "2026-12-22T00:00:00Z"}
    info = {"timestamp_installed": "2026-12-01T00:00:00Z", "build_date": "", "caveau_versions": builds}
    with serving(StubResponse(200, {"data": {"keys": ["1.21.0"], "key_info": {"1.21.0": info}}})) as stub:
        result = caveau("version-history", f"-address={stub.address}")
    assert [line.split() for line in result.out.splitlines()[-2:]] == [[*build] for build in builds.items()]
