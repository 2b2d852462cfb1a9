"""The stored form of a role, which defines a service principal's permissions."""

from collections.abc import Mapping
from dataclasses import field
from typing import Annotated, Any, override

from ...common.errors import InvalidRequest
from ...common.records import record_class
from ...framework import Field
from ...framework.settings import Settings
from ...framework.wire import PAIRS, SECONDS
from .grants import GRANTS, Grant, assignment_id

AUDIENCES = (
    "", "AzureADMyOrg", "AzureADMultipleOrgs", "AzureADandPersonalMicrosoftAccount", "PersonalMicrosoftAccount",
)  # fmt: skip
_MAX_TAG_LENGTH = 256
Metadata = Annotated[Mapping[str, str], Field("Key-value pairs that are returned with the credentials.", PAIRS)]


@record_class(frozen=True, slots=True)
class Role(Settings):
    """A stored role. ``client_id`` is that of the existing or the persistent application.

    ``persistent`` describes the service principal that belongs to the role, as ``create_principal`` returns it.
    """

    azure_roles: Annotated[
        tuple[Grant, ...],
        Field("Roles to assign: a JSON list of objects with role_name or role_id, and scope.", GRANTS),
    ] = ()
    azure_groups: Annotated[
        tuple[Grant, ...], Field("Groups to join: a JSON list of objects with group_name or object_id.", GRANTS)
    ] = ()
    application_object_id: Annotated[
        str, Field("Object ID of an existing application, for which each request creates a new secret.")
    ] = ""
    persist_app: Annotated[bool, Field("Keep one service principal as long as the role exists.")] = False
    permanently_delete: Annotated[
        bool, Field("If true, delete service principals permanently, so that they cannot be restored.")
    ] = False
    sign_in_audience: Annotated[str, Field("Account types that can sign in to the application.", choices=AUDIENCES)] = (
        ""
    )
    tags: Annotated[tuple[str, ...], Field("Tags of the application.")] = ()
    ttl: Annotated[int, Field("TTL of credentials. 0 uses the mount's setting.", SECONDS)] = 0
    max_ttl: Annotated[int, Field("Maximum TTL of credentials. 0 uses the mount's setting.", SECONDS)] = 0
    explicit_max_ttl: Annotated[
        int, Field("Explicit maximum TTL, which also applies to existing credentials.", SECONDS)
    ] = 0
    metadata: Metadata = field(default_factory=dict)
    client_id: str = ""
    persistent: Mapping[str, Any] = field(default_factory=dict)

    @override
    def check(self) -> None:
        """Raise InvalidRequest if the TTLs or tags are invalid, options conflict with ``application_object_id``, or the
        role has no Azure roles, groups or existing application.
        """
        limits = {"ttl": self.ttl, "max_ttl": self.max_ttl, "explicit_max_ttl": self.explicit_max_ttl}
        for shorter, longer in (("ttl", "max_ttl"), ("ttl", "explicit_max_ttl"), ("max_ttl", "explicit_max_ttl")):
            if 0 < limits[longer] < limits[shorter]:
                raise InvalidRequest(f"{shorter} cannot be greater than {longer}")
        if any(" " in tag or len(tag) > _MAX_TAG_LENGTH for tag in self.tags):
            raise InvalidRequest(f"each tag must have at most {_MAX_TAG_LENGTH} characters, and no spaces")
        if self.application_object_id:
            if self.permanently_delete:
                raise InvalidRequest("permanently_delete must be false if application_object_id is provided")
            if self.persist_app:
                raise InvalidRequest(
                    "persist_app is for applications that this server creates: omit application_object_id"
                )
        elif not (self.azure_roles or self.azure_groups):
            raise InvalidRequest(
                "either Azure role definitions, group definitions, or an Application Object ID must be provided"
            )

    @property
    def shared_application(self) -> str:
        """The object ID of the application that gets a secret for each client. Empty if each client gets its own."""
        return self.application_object_id or str(self.persistent.get("application", ""))

    @property
    def effective_max_ttl(self) -> int:
        """The maximum TTL of credentials, or 0 to use the mount's."""
        return min(filter(None, (self.max_ttl, self.explicit_max_ttl)), default=0)

    def assignments(self, name: str) -> dict[str, Grant]:
        """Return the Azure roles, keyed by their assignment IDs for the service principal with the unique name
        ``name``.
        """
        return {assignment_id(name, role): role for role in self.azure_roles}

    @property
    def groups(self) -> frozenset[str]:
        return frozenset(group["object_id"] for group in self.azure_groups)

    @override
    def wire(self) -> dict[str, Any]:
        """Return the role as API response data, including the object ID of its persistent application if it has one."""
        data = Settings.wire(self)
        if self.persistent:
            data["managed_application_object_id"] = self.shared_application
        return data
