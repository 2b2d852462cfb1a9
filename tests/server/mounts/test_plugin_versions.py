"""Validation, normalization and ordering of plugin versions."""

import pytest
from caveau.common.errors import InvalidRequest
from caveau.server.mounts.catalog import normalize_version, version_sort_key


@pytest.mark.parametrize(
    ("given", "stored"),
    [
        ("1", "v1.0.0"), ("1.2", "v1.2.0"), ("v1.2.3.4", "v1.2.3.4"), ("01.2.3", "v1.2.3"), ("", ""),
        ("1.0.0-beta.2", "v1.0.0-beta.2"), ("1.0.0-rc1+meta", "v1.0.0-rc1+meta"),
    ],
)  # fmt: skip
def test_versions_are_normalized(given, stored):
    assert normalize_version(given) == stored


@pytest.mark.parametrize("text", ["V1.0.0", "1.0.0-", "v1.0.0 ", "nonsense", "1" * 200])
def test_invalid_versions_are_rejected(text):
    with pytest.raises(InvalidRequest, match="not a valid semantic version"):
        normalize_version(text)


def test_the_order_of_semantic_versioning():
    rising = ["", "v1.0.0-alpha", "v1.0.0-alpha.1", "v1.0.0-alpha.beta", "v1.0.0-beta", "v1.0.0-beta.2",
              "v1.0.0-beta.11", "v1.0.0-rc.1", "v1.0.0", "v1.2.0", "v1.10.0"]  # fmt: skip
    assert sorted(set(rising), key=version_sort_key) == rising
