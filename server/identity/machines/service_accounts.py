"""The Kubernetes role of a machine that is a service account, and its manifests for the External Secrets Operator."""

import hashlib
import re
from base64 import b64encode
from collections import Counter
from collections.abc import Mapping, Sequence
from typing import Any, Final, NamedTuple

from ....common.errors import InvalidRequest
from ....common.formats.globs import matches
from ....framework.storage import ReadView
from ..store.directory import Directory
from ..store.records import BY_COMMAND, Entity

_AUDIENCE: Final = "caveau"  # so that no token that a pod sends to another service can log in
_ACCOUNT_PATTERN: Final = re.compile(r"[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?/[a-z0-9]([a-z0-9.-]{0,251}[a-z0-9])?")
_CERTIFICATE_PATTERN: Final = re.compile(r"-----BEGIN CERTIFICATE-----[\sA-Za-z0-9+/=]+-----END CERTIFICATE-----")
_MAX_NAME_LENGTH: Final = 253
UNIQUE_NAMES: Final = {"kubernetes_object_names": "unique"}
"""The custom metadata of a new machine's alias. Without it, pods may rely on the short names of its Secrets."""
_ROLE_KEY: Final = "kubernetes_role"  # in the same metadata


class KvSecret(NamedTuple):
    """``data_path`` is the path for a read, relative to the mount. In version 1, it equals the name."""

    mount_point: str
    name: str
    data_path: str


def role_settings(account: str) -> dict[str, Any]:
    """Return the role for ``NAMESPACE/NAME``. Raises InvalidRequest."""
    if not _ACCOUNT_PATTERN.fullmatch(account):
        raise InvalidRequest("service_account must be NAMESPACE/NAME in lowercase, without wildcards")
    namespace, name = account.split("/")
    return {
        "alias_name_source": "serviceaccount_name",  # The UID is unknown, and changes with a new cluster.
        "audience": _AUDIENCE,
        "bound_service_account_names": [name],
        "bound_service_account_namespaces": [namespace],
    }


def marker(role_name: str) -> dict[str, str]:
    """Return the custom metadata of a new machine's alias."""
    return UNIQUE_NAMES | {_ROLE_KEY: role_name}


async def marked_account(
    view: ReadView, entities: Directory[Entity], accessor: str, role_name: str, role: Mapping[str, Any]
) -> str:
    """Return the service account of the machine that has this role, whatever its settings are by now, or "".

    The alias of a machine from a release up to 0.11.0 does not name its role, but its entity does.
    """
    entity_name = f"machine-{role_name}"
    by_account = await entities.by_alias(view, accessor, _bound_account(role))
    for entity in filter(None, (by_account, await entities.by_name(view, entity_name))):
        alias = entity.alias_on(accessor)
        if alias and (alias.creator == BY_COMMAND or has_unique_names(alias.custom_metadata)):
            marked = alias.custom_metadata.get(_ROLE_KEY)
            if marked == role_name or (marked is None and entity.name == entity_name):
                return alias.name
    return account_of(role)


def _bound_account(role: Mapping[str, Any]) -> str:
    return "/".join([*(role["bound_service_account_namespaces"] or ()), *role["bound_service_account_names"]])


def account_of(role: Mapping[str, Any]) -> str:
    """Return the service account of a role from ``role_settings``, and "" for any other role."""
    account = _bound_account(role)
    is_machine = (role["alias_name_source"], role.get("audience")) == ("serviceaccount_name", _AUDIENCE)
    is_single = _ACCOUNT_PATTERN.fullmatch(account) and not role["bound_service_account_namespace_selector"]
    # A machine's entity has its policies. A handwritten role may match otherwise, and "machine remove" would delete it.
    return account if is_machine and is_single and not role["token_policies"] else ""


def may_admit(role: Mapping[str, Any], account: str) -> bool:
    """Return whether the account may be able to log in with a role. Only the cluster can evaluate a selector."""
    namespace, _, name = account.partition("/")
    return matches(name, tuple(role["bound_service_account_names"])) and (
        matches(namespace, tuple(role["bound_service_account_namespaces"] or ()))
        or bool(role["bound_service_account_namespace_selector"])
    )


def has_unique_names(custom_metadata: Mapping[str, str] | None) -> bool:
    return UNIQUE_NAMES.items() <= (custom_metadata or {}).items()


def unique_prefix(role: str, auth_path: str, namespace: str) -> str:
    """Return the start of the names that only this machine's objects have. ``namespace`` is the one in Caveau.

    Dots separate the parts, because "web" with "api/db" and "web-api" with "db" would have the same name with hyphens.
    """
    if (role, auth_path, namespace) != (object_name(role), "kubernetes/", ""):
        digest = hashlib.sha256(f"{namespace}auth/{auth_path}role/{role}".encode()).hexdigest()
        role = object_name(f"{role}-{digest[:8]}")
    return f"caveau.{role}."


def connection(address: str, ca_pem: str, namespace: str) -> dict[str, str]:
    """Return how a SecretStore reaches the server. Only certificates are copied, because a file may also have a key."""
    certificates = "".join(f"{pem}\n" for pem in _CERTIFICATE_PATTERN.findall(ca_pem))
    if ca_pem.strip() and not certificates:
        raise InvalidRequest("ca_cert has no certificate in PEM format")
    fields = {"server": address, "caBundle": b64encode(certificates.encode()).decode(), "namespace": namespace[:-1]}
    return {name: value for name, value in fields.items() if value}


def manifests(
    role: str, auth_path: str, account: str, server: Mapping[str, str], secrets: Sequence[KvSecret], prefix: str
) -> tuple[dict[str, Any], list[str]]:
    """Return the response data and warnings. There is a SecretStore for each mount, and an ExternalSecret for each
    secret. Without a ``prefix``, their names have only the secret's path.

    The ServiceAccount is not among them, because ``kubectl apply`` would remove the fields of an existing one.
    """
    import yaml

    namespace, account_name = account.split("/")
    reference = {"name": account_name, "audiences": [_AUDIENCE]}
    auth = {"kubernetes": {"mountPath": auth_path.rstrip("/"), "role": role, "serviceAccountRef": reference}}
    specs, targets, warnings = dict[tuple[str, str], dict[str, Any]](), dict[str, str](), list[str]()
    counts = Counter(object_name(secret.name, prefix) for secret in secrets)
    for point, name, data_path in secrets:
        store, target = object_name(point if prefix else f"caveau-{role}-{point}", prefix), object_name(name, prefix)
        vault = {**server, "path": point[:-1], "version": "v1" if data_path == name else "v2", "auth": auth}
        spec = {"provider": {"vault": vault}}
        if specs.setdefault(("SecretStore", store), spec) != spec or counts[target] > 1 or not object_name(name):
            warnings.append(f"{point}{name} is omitted, because it would have no unique name in Kubernetes. Rename it.")
            continue
        key = point + data_path if name.startswith(point) else name  # The operator strips a leading mount path.
        targets[point + name] = target
        specs["ExternalSecret", target] = {
            "refreshInterval": "1m",
            "secretStoreRef": {"name": store},
            "target": {"name": target},
            "dataFrom": [{"extract": {"key": key}}],
        }
    documents = (
        {
            "apiVersion": "external-secrets.io/v1",
            "kind": kind,
            "metadata": {"name": name, "namespace": namespace},
            "spec": spec,
        }
        for (kind, name), spec in specs.items()
    )

    class Dumper(yaml.SafeDumper):
        """Quotes the strings that only Kubernetes' parser would read as numbers or booleans, such as 1e3 and n."""

    Dumper.add_implicit_resolver("tag:yaml.org,2002:float", re.compile(r"[-+.0-9].*|[ynYN]$"), None)
    text = yaml.dump_all(documents, Dumper=Dumper, explicit_start=True, sort_keys=False)
    return {"manifests": text, "secrets": targets, "service_account": account, "unique_names": bool(prefix)}, warnings


def object_name(text: str, prefix: str = "") -> str:
    name = re.sub(r"[^a-z0-9]+", "-", text.lower())[: _MAX_NAME_LENGTH - len(prefix)].strip("-")
    return (prefix + name).rstrip(".")
