"""A test run ends with a summary of the missing tools and how to install them."""

from __future__ import annotations

import pytest
from caveau.tests.tools import require, summary


def test_only_what_is_missing_is_a_reason_to_skip():
    with pytest.raises(pytest.skip.Exception, match=r"^absent is not installed, libabsent.so.1 is not installed$"):
        require("sh", "absent", "libc.so.6", "libabsent.so.1")


def test_the_summary_groups_by_what_is_missing():
    reasons = ["needs root", "jq is not installed, sops is not installed", *["libltdl.so.7 is not installed"] * 3]
    assert list(summary([*reasons, "needs jq"])) == [
        "    3  libltdl.so.7 is missing: apt-get install libltdl7",
        "    2  jq is missing: apt-get install jq",
        "    1  sops is missing: micromamba install -c conda-forge go-sops",
        "    1  needs root",
        "To install all of these:",
        "    apt-get install jq libltdl7",
        "    micromamba install -c conda-forge go-sops",
    ]
