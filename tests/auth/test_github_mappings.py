"""An empty mapping differs from a missing one."""


def write_and_read_mapping(api, mapping):
    api.write("sys/auth/github", {"type": "github"})
    api.write("auth/github/map/teams/dev", mapping)
    return api.read("auth/github/map/teams/dev")


def test_an_empty_github_mapping_is_read_back(api):
    assert write_and_read_mapping(api, {"value": ""}) == {"key": "dev", "value": ""}


def test_a_github_mapping_without_a_value_has_none(api):
    assert write_and_read_mapping(api, {}) == {"key": "dev"}
