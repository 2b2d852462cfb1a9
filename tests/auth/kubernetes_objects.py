"""The objects of the mock Kubernetes API server that the secrets engine uses: service accounts, roles and bindings.

Responses and messages match Kubernetes 1.34, and so does the order of checks: first permissions, then the schema, then
whether the object exists.
"""

import copy
import itertools
import json
import re
import uuid
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import Any
from urllib.parse import parse_qs, unquote, urlsplit

from caveau.tests.support.kubernetes_schemas import validation_errors, versions

RBAC = "rbac.authorization.k8s.io"
_KINDS = {
    "serviceaccounts": "ServiceAccount", "roles": "Role", "clusterroles": "ClusterRole", "rolebindings": "RoleBinding",
    "clusterrolebindings": "ClusterRoleBinding",
}  # fmt: skip
_PATH = re.compile(
    r"/(?:api/v1|apis/rbac\.authorization\.k8s\.io/v1)(?:/namespaces/(?P<namespace>[^/]+))?"
    rf"/(?P<resource>{'|'.join(_KINDS)})(?:/(?P<name>[^/]+))?"
)
_LABEL = r"[a-z0-9]([-a-z0-9]*[a-z0-9])?"
_ACCOUNT_NAME = re.compile(rf"{_LABEL}(\.{_LABEL})*")

Object = dict[str, Any]
Rule = dict[str, list[str]]


class ApiError(Exception):
    """An error response of the API server, with the HTTP ``status`` and a Status object as ``body``."""

    def __init__(self, status: int, reason: str, message: str, **details: Any) -> None:
        super().__init__(message)
        self.status = status
        self.body = {
            "kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Failure", "message": message,
            "reason": reason, "details": details, "code": status,
        }  # fmt: skip


@dataclass(frozen=True)
class ObjectRef:
    """Identifies an object or, without a name, a collection."""

    resource: str
    namespace: str = ""
    name: str = ""

    @property
    def group(self) -> str:
        return "" if self.resource == "serviceaccounts" else RBAC

    @property
    def full(self) -> str:
        return f"{self.resource}.{RBAC}" if self.group else self.resource


class Objects:
    """The object store, with RBAC checks.

    ``namespaces`` maps each namespace to its labels. ``accounts`` maps the user name of each service account to its
    UID.
    """

    def __init__(self, namespaces: dict[str, dict[str, str]], accounts: dict[str, str]) -> None:
        self._namespaces, self._accounts = namespaces, accounts
        self.stored: dict[ObjectRef, Object] = {}

    def add(self, resource: str, namespace: str, name: str, **contents: Any) -> Object:
        """Store an object without validation or permission checks, and return it."""
        uid = str(uuid.uuid4())
        metadata = {"uid": uid, **contents.pop("metadata", {}), "name": name}
        if namespace:
            metadata["namespace"] = namespace
        version = "v1" if resource == "serviceaccounts" else f"{RBAC}/v1"
        obj = {"apiVersion": version, "kind": _KINDS[resource], "metadata": metadata, **contents}
        self.stored[ObjectRef(resource, namespace, name)] = obj
        if resource == "serviceaccounts":
            self._accounts[f"system:serviceaccount:{namespace}:{name}"] = uid
        return obj

    def allow(self, user: str, *rules: Rule) -> None:
        """Grant a service account cluster-wide permissions."""
        _, _, namespace, account = user.split(":")
        name = f"rights-of-{account}"
        self.add("clusterroles", "", name, rules=list(rules))
        subject = {"kind": "ServiceAccount", "name": account, "namespace": namespace}
        role = {"apiGroup": RBAC, "kind": "ClusterRole", "name": name}
        self.add("clusterrolebindings", "", name, roleRef=role, subjects=[subject])

    def names(self, resource: str) -> list[str]:
        return [ref.name for ref in self.stored if ref.resource == resource]

    def collect(self) -> None:
        """Delete the objects whose owners are all gone, as the garbage collector does after a while."""
        while True:
            uids = {obj["metadata"]["uid"] for obj in self.stored.values()}
            orphans = [
                ref for ref, obj in self.stored.items()
                if (owners := obj["metadata"].get("ownerReferences")) and not {o["uid"] for o in owners} & uids
            ]  # fmt: skip
            if not orphans:
                return
            for ref in orphans:
                self._delete(ref)

    def handle(self, method: str, url: str, user: str, body: Object) -> tuple[int, Object] | None:
        """Handle a request from ``user``. Return None if it is not for one of these objects."""
        parts = urlsplit(url)
        match = _PATH.fullmatch(parts.path)
        if match is None or method not in ("POST", "DELETE"):
            return None
        ref = ObjectRef(**{name: unquote(text or "") for name, text in match.groupdict().items()})
        try:
            if method == "DELETE":
                self.check(user, "delete", ref)
                if ref not in self.stored:
                    raise _not_found(ref, ref.name)
                return 200, self._delete(ref)
            return 201, self._create(user, ref, body, dry_run=parse_qs(parts.query).get("dryRun") == ["All"])
        except ApiError as error:
            return error.status, error.body

    def _delete(self, ref: ObjectRef) -> Object:
        if ref.resource == "serviceaccounts":
            self._accounts.pop(f"system:serviceaccount:{ref.namespace}:{ref.name}", None)
        return self.stored.pop(ref)

    def _create(self, user: str, collection: ObjectRef, body: Object, *, dry_run: bool) -> Object:
        self.check(user, "create", collection)
        if collection.namespace and collection.namespace not in self._namespaces:
            raise ApiError(404, "NotFound", f'namespaces "{collection.namespace}" not found')
        if schema_errors := validation_errors(_without_nulls(body), versions()[-1]):
            raise ApiError(400, "BadRequest", f"strict decoding error: {'; '.join(schema_errors)}")
        if body["kind"] != _KINDS[collection.resource]:
            raise ApiError(
                400, "BadRequest", f"{body['kind']} does not match the expected {_KINDS[collection.resource]}"
            )
        name = body["metadata"]["name"]
        ref = ObjectRef(collection.resource, collection.namespace, name)
        self._check_escalation(user, ref, body)
        if causes := list(_validation_errors(ref, body)):
            listed = causes[0] if len(causes) == 1 else f"[{', '.join(causes)}]"
            kind = f"{body['kind']}.{ref.group}".rstrip(".")
            raise ApiError(422, "Invalid", f'{kind} "{name}" is invalid: {listed}', name=name, causes=causes)
        if ref in self.stored:
            raise ApiError(409, "AlreadyExists", f'{ref.full} "{name}" already exists', name=name)
        if dry_run:
            return {**body, "metadata": {**body["metadata"], "uid": str(uuid.uuid4())}}
        contents = {key: value for key, value in body.items() if key not in ("kind", "apiVersion")}
        return copy.deepcopy(self.add(ref.resource, ref.namespace, name, **contents))

    # RBAC

    def check(self, user: str, verb: str, ref: ObjectRef, subresource: str = "") -> None:
        """Raise ApiError unless ``user`` may perform ``verb`` on the object."""
        resource = f"{ref.resource}/{subresource}" if subresource else ref.resource
        if not self.is_allowed(user, verb, ref.group, resource, ref.namespace):
            named = f' "{ref.name}"' if ref.name else ""
            where = f'in the namespace "{ref.namespace}"' if ref.namespace else "at the cluster scope"
            raise ApiError(403, "Forbidden", (
                f'{ref.full}{named} is forbidden: User "{user}" cannot {verb} resource "{resource}" in API group'
                f' "{ref.group}" {where}'
            ))  # fmt: skip

    def is_allowed(self, user: str, verb: str, group: str, resource: str, namespace: str) -> bool:
        required = {"verbs": [verb], "apiGroups": [group], "resources": [resource]}
        return _is_covered(required, list(self._rules(user, namespace)))

    def _rules(self, user: str, namespace: str) -> Iterator[Rule]:
        for ref, obj in self.stored.items():
            bound = ref.resource == "clusterrolebindings" or (
                ref.resource == "rolebindings" and ref.namespace == namespace
            )
            subjects = [f"system:serviceaccount:{s['namespace']}:{s['name']}" for s in obj.get("subjects", [])]
            if bound and user in subjects:
                yield from self._bound_rules(ref, obj) or ()

    def _bound_rules(self, binding: ObjectRef, body: Object) -> list[Rule] | None:
        """Return the rules of the role that a binding refers to, or None if the role does not exist."""
        role = body["roleRef"]
        namespace = binding.namespace if role["kind"] == "Role" else ""
        stored_role = self.stored.get(ObjectRef(f"{role['kind'].lower()}s", namespace, role["name"]))
        return None if stored_role is None else stored_role["rules"]

    def _check_escalation(self, user: str, ref: ObjectRef, body: Object) -> None:
        """Prevent users from granting permissions that they do not have, unless they may ``escalate`` or ``bind``."""
        if ref.resource == "serviceaccounts":
            return
        verb, resource, granted = "escalate", ref.resource, body.get("rules")
        if "roleRef" in body:
            verb, resource = "bind", f"{body['roleRef']['kind'].lower()}s"
            granted = self._bound_rules(ref, body)
        if self.is_allowed(user, verb, RBAC, resource, ref.namespace):
            return
        if granted is None and "roleRef" in body:
            raise _not_found(ref, body["roleRef"]["name"])
        user_rules = list(self._rules(user, ref.namespace))
        if lacking := [rule for rule in granted or () if not _is_covered(rule, user_rules)]:
            raise ApiError(403, "Forbidden", (
                f'{ref.full} "{ref.name}" is forbidden: user "{user}" (groups=["system:serviceaccounts"]) is'
                f" attempting to grant RBAC permissions not currently held:\n{json.dumps(lacking)}"
            ))  # fmt: skip


def _not_found(ref: ObjectRef, name: str) -> ApiError:
    return ApiError(404, "NotFound", f'{ref.full} "{name}" not found', name=name, kind=ref.resource)


def _is_covered(required: Rule, rules: Sequence[Rule]) -> bool:
    """Return whether ``rules`` allow everything that the rule ``required`` allows."""
    keys = ("nonResourceURLs",) if required.get("nonResourceURLs") else ("apiGroups", "resources")
    parts = itertools.product(*(required.get(key) or [""] for key in ("verbs", *keys)))
    return all(
        any(all({value, "*"} & set(rule.get(key, ())) for key, value in zip(("verbs", *keys), part, strict=True))
            for rule in rules)
        for part in parts
    )  # fmt: skip


def _validation_errors(ref: ObjectRef, body: Object) -> Iterable[str]:
    """Yield the errors that Kubernetes reports for an object that passes schema validation."""
    metadata = body["metadata"]
    accounts = {
        f"subjects[{number}].name": subject["name"] for number, subject in enumerate(body.get("subjects") or ())
    }
    if ref.resource == "serviceaccounts":
        accounts["metadata.name"] = metadata["name"]
    for where, name in accounts.items():
        if not _ACCOUNT_NAME.fullmatch(name):
            yield (
                f'{where}: Invalid value: "{name}": a lowercase RFC 1123 subdomain must consist of lower case'
                " alphanumeric characters, '-' or '.', and must start and end with an alphanumeric character"
            )
    for reference in metadata.get("ownerReferences") or ():
        if reference["kind"] in ("Role", "RoleBinding") and not ref.namespace:
            yield "metadata.ownerReferences: cluster-scoped objects cannot have a namespaced owner"
    for number, rule in enumerate(body.get("rules") or ()):
        if not rule.get("verbs"):
            yield f"rules[{number}].verbs: Required value: verbs must contain at least one value"
        if rule.get("nonResourceURLs"):
            if ref.namespace:
                yield f"rules[{number}].nonResourceURLs: namespaced rules cannot apply to non-resource URLs"
            continue
        for key, noun in (("apiGroups", "api group"), ("resources", "resource")):
            if not rule.get(key):
                yield f"rules[{number}].{key}: Required value: resource rules must supply at least one {noun}"
    if ref.resource == "clusterrolebindings" and body["roleRef"]["kind"] != "ClusterRole":
        yield 'roleRef.kind: Unsupported value: "Role": supported values: "ClusterRole"'


def _without_nulls(value: Any) -> Any:
    """Remove null fields recursively. Go clients send null for unset timestamps."""
    if isinstance(value, dict):
        return {key: _without_nulls(item) for key, item in value.items() if item is not None}
    return [_without_nulls(item) for item in value] if isinstance(value, list) else value
