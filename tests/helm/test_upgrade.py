"""Tests ``helm upgrade`` against a real API server, which the chart needs to look up the installed objects."""

from __future__ import annotations

import os
import subprocess

import pytest
from caveau.tests.support.kube_apiserver import _ADMIN_TOKEN, kube_apiserver

from .rendered import CHART, config

pytestmark = pytest.mark.long


def test_an_upgrade_neither_opens_nor_closes_key_share_operations(tmp_path):
    with kube_apiserver() as cluster:
        (tmp_path / "ca.pem").write_text(cluster.ca)
        environment = {
            "HELM_KUBEAPISERVER": cluster.address,
            "HELM_KUBETOKEN": _ADMIN_TOKEN,
            "HELM_KUBECAFILE": f"{tmp_path}/ca.pem",
            "HOME": str(tmp_path),
            "PATH": os.environ["PATH"],
        }

        def setting_after(command, *values):
            argv = ["helm", command, "caveau", CHART, "--namespace=test", "--set=tls.secretName=own", *values]
            subprocess.run(argv, env=environment, check=True, timeout=120)
            text = cluster("GET", "/api/v1/namespaces/test/configmaps/caveau")["data"]["caveau.hcl"]
            return config(text, tmp_path).enable_unauthenticated_access

        assert setting_after("install") == ()
        assert setting_after("upgrade", "--set=unauthenticatedAccess={generate-root}") == ("generate-root",)
        assert setting_after("upgrade") == ()
        # Like the configuration of an older release, this one lacks the chart's own setting.
        assert setting_after("upgrade", '--set=extraConfig=enable_unauthenticated_access = ["rekey"]') == ("rekey",)
        assert setting_after("upgrade") is None
