"""The Helm chart's hook, which creates the Secrets that are missing, and never changes the data of an existing one.

Its only argument is a ``Plan`` in JSON.
"""

import asyncio
import base64
import json
import secrets
import sys
from collections.abc import Mapping
from datetime import timedelta
from typing import Any, NamedTuple

from cryptography.hazmat.primitives.serialization import Encoding
from cryptography.x509.oid import ExtendedKeyUsageOID

from ..common.clock import system_datetime
from ..common.errors import CaveauError, InvalidRequest
from ..framework.tls.certificates import alternative_names, certificate, common_name, key_pem, new_key
from ..server.process.kubernetes.api import KubernetesObject
from .configuration import generate_password

_KEEP_ANNOTATIONS = {
    "helm.sh/resource-policy": "keep",
    "argocd.argoproj.io/sync-options": "Prune=false,Delete=false",
    "argocd.argoproj.io/compare-options": "IgnoreExtraneous",
    "kustomize.toolkit.fluxcd.io/prune": "disabled",
}
_CERTIFICATE_LIFETIME = timedelta(days=3650)
_CLOCK_TOLERANCE = timedelta(days=1)


class Plan(NamedTuple):
    """``keys`` and ``tls`` name the Secrets, unless the user provides them. Only ``setup.enabled`` has a ``record``."""

    keys: str
    tls: str
    record: str
    initializes_itself: bool
    first_pod: str
    host_names: list[str]
    labels: dict[str, str]


async def create_missing_secrets(plan: Plan) -> None:
    """Raises CaveauError."""
    missing = [name for name in (plan.keys, plan.tls) if name and not await _protect(name)]
    if plan.keys in missing:
        pod = await KubernetesObject("Pod", plan.first_pod).read() or {}
        await _check_no_key_is_lost(plan, pod)
        keys = {"unseal.key": secrets.token_hex(32).encode(), "admin.password": generate_password().encode()}
        # A pod without this Secret has a server that is to migrate its seal. It would never adopt a recovery key.
        if plan.initializes_itself and (not pod or _mounts_keys(plan, pod)):
            keys["recovery.key"] = base64.b64encode(secrets.token_bytes(32))
        await _create(plan, plan.keys, keys, immutable=True)
    if plan.tls in missing:  # not immutable, because a kubelet would keep serving it after it was replaced
        await _create(plan, plan.tls, _issue_certificate(plan.host_names), type="kubernetes.io/tls")


async def _protect(name: str) -> bool:
    """Return whether the Secret exists. If so, keep the tool that has applied it from pruning it."""
    secret = KubernetesObject("Secret", name)
    if await secret.read() is None:
        return False
    annotations = {**_KEEP_ANNOTATIONS, "kubectl.kubernetes.io/last-applied-configuration": None}
    await secret.patch({"metadata": {"annotations": annotations, "labels": {"applyset.kubernetes.io/part-of": None}}})
    print(f"Kept the Secret {name}.")
    return True


def _mounts_keys(plan: Plan, pod: Mapping[str, Any]) -> bool:
    volumes = pod.get("spec", {}).get("volumes", ())
    return any(volume.get("secret", {}).get("secretName") == plan.keys for volume in volumes)


async def _check_no_key_is_lost(plan: Plan, pod: Mapping[str, Any]) -> None:
    problem = (
        f"The Secret {plan.keys} is missing, and a new key could not decrypt the data. Restore it from your backup"
    )
    if _mounts_keys(plan, pod) and pod["status"]["phase"] == "Running" and "deletionTimestamp" not in pod["metadata"]:
        raise InvalidRequest(f"{problem}, or from /run/caveau in the pod {plan.first_pod}. Do not delete that pod.")
    if plan.record and await KubernetesObject("ConfigMap", plan.record).read() is not None:
        raise InvalidRequest(f"{problem}. To start again without the data, delete the ConfigMap {plan.record}.")


async def _create(plan: Plan, name: str, files: Mapping[str, bytes], **fields: object) -> None:
    data = {key: base64.b64encode(value).decode() for key, value in files.items()}
    metadata = {"annotations": _KEEP_ANNOTATIONS, "labels": plan.labels}
    await KubernetesObject("Secret", name).create({"metadata": metadata, "data": data, **fields})
    print(f"Created the Secret {name}.")


def _issue_certificate(names: list[str]) -> dict[str, bytes]:
    """The CA's key is discarded, so that clients who trust it trust only this server."""
    ca_key, key, issuer = new_key(), new_key(), common_name("Caveau in Kubernetes")
    start, end = system_datetime() - _CLOCK_TOLERANCE, system_datetime() + _CERTIFICATE_LIFETIME
    ca = certificate(issuer, issuer, ca_key.public_key(), ca_key, start, end)
    purposes = ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH
    leaf = certificate(
        common_name("caveau"), issuer, key.public_key(), ca_key, start, end, alternative_names(names), purposes
    )
    return {
        "ca.crt": ca.public_bytes(Encoding.PEM),
        "tls.crt": leaf.public_bytes(Encoding.PEM),
        "tls.key": key_pem(key),
    }


if __name__ == "__main__":
    try:
        asyncio.run(create_missing_secrets(Plan(**json.loads(sys.argv[1]))))
    except CaveauError as error:
        sys.exit(f"Error: {error}")
