"""Helpers that render the Helm chart and inspect the resulting objects."""

import json
import os
import subprocess
from functools import cache
from pathlib import Path
from typing import Any

import caveau
import yaml
from caveau.server.config import ServerConfig, check, load
from caveau.tests.support.kube_apiserver import _ADMIN_TOKEN

ROOT = Path(caveau.__file__).parent
CHART = ROOT / "helm" / "caveau"

Objects = dict[str, dict[str, Any]]


class HelmError(Exception):
    """A Helm command failed, usually because it rejected the values."""


def helm(*arguments: str, values: dict[str, Any]) -> str:
    """Run a Helm command on the chart and return its output. Raises HelmError if it fails."""
    result = subprocess.run(
        ["helm", *arguments, str(CHART), "--values=-"], input=json.dumps(values), capture_output=True, text=True,
        check=False,
    )  # fmt: skip
    if result.returncode:
        raise HelmError(result.stdout + result.stderr)
    return result.stdout


def helm_environment(cluster: Any, home: Path) -> dict[str, str]:
    """Return the environment variables with which Helm connects to a test cluster."""
    (home / "ca.pem").write_text(cluster.ca)
    return {
        "HELM_KUBEAPISERVER": cluster.address,
        "HELM_KUBETOKEN": _ADMIN_TOKEN,
        "HELM_KUBECAFILE": f"{home}/ca.pem",
        "HOME": str(home),
        "PATH": os.environ["PATH"],
    }


@cache
def _render_yaml(values: str, name: str, upgrade: bool) -> str:
    return helm("template", name, "--namespace=secrets", *["--is-upgrade"] * upgrade, values=json.loads(values))


def lint(values: dict[str, Any]) -> list[str]:
    """Return the messages of ``helm lint``, except the one about the missing icon."""
    lines = helm("lint", "--strict", values=values).splitlines()
    return [line for line in lines if line.startswith("[") and "icon is recommended" not in line]


def render(values: dict[str, Any], name: str = "caveau", *, upgrade: bool = False) -> Objects:
    """Render the chart and return its objects, keyed by ``KIND/NAME``."""
    objects = [manifest for manifest in yaml.safe_load_all(_render_yaml(json.dumps(values), name, upgrade)) if manifest]
    by_name = {f"{manifest['kind']}/{manifest['metadata']['name']}": manifest for manifest in objects}
    assert len(by_name) == len(objects), "two objects have one name"
    return by_name


def notes(values: dict[str, Any], name: str = "caveau") -> str:
    """Return the notes that Helm prints after installing the chart."""
    release = helm("install", name, "--namespace=secrets", "--dry-run=client", "--output=json", values=values)
    text: str = json.loads(release)["info"]["notes"]
    return text


def pod(objects: Objects, name: str = "caveau") -> tuple[dict[str, Any], dict[str, Any]]:
    """Return the server's pod spec and its container."""
    spec = objects[f"StatefulSet/{name}"]["spec"]["template"]["spec"]
    return spec, spec["containers"][0]


def hook(objects: Objects) -> dict[str, Any]:
    """Return the argument of the hook that creates the Secrets, which is empty if there is no hook."""
    jobs = [manifest["spec"]["template"]["spec"] for manifest in objects.values() if manifest["kind"] == "Job"]
    return json.loads(jobs[0]["containers"][0]["args"][0]) if jobs else {}


def environment(container: dict[str, Any]) -> dict[str, Any]:
    """Return a container's environment variables by name, asserting that none is set twice."""
    variables = {variable["name"]: variable.get("value") for variable in container["env"]}
    assert len(variables) == len(container["env"]), "a variable is set twice, which the API server refuses"
    return variables


def config(text: str, directory: Path) -> ServerConfig:
    """Parse and validate a server configuration. Raises ConfigError if a server would not start with it."""
    file = directory / "caveau.hcl"
    file.write_text(text)
    return check(load([str(file)], {}))
