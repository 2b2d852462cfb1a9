"""The stored connection to RabbitMQ, and the credentials of its root user."""

from collections.abc import Sequence
from dataclasses import field
from typing import Annotated

from ...common.records import record_class
from ...framework.params import Field
from ...framework.toolkit.schedules import AutomatedRotation


@record_class(frozen=True, slots=True)
class Connection(AutomatedRotation):
    """The stored connection settings. The rotation schedule applies to the root user's password."""

    connection_uri: Annotated[
        str, Field("URL of RabbitMQ's management API, such as https://mq.example.com:15671.", form_required=True)
    ] = ""
    username: Annotated[str, Field("The root user, which has the tag administrator.", form_required=True)] = ""
    password: Annotated[str, Field("Password of the root user.", sensitive=True, form_required=True)] = field(
        default="", repr=False
    )
    password_policy: Annotated[str, Field("Password policy for new passwords.", names_policy="password")] = ""
    username_template: Annotated[
        str, Field("Template for the names of new users. It can use .RoleName and .DisplayName.")
    ] = ""

    def root_credentials(self, pending: Sequence[str] = ()) -> RootCredentials:
        """Return the root user's credentials, with the stored password followed by the ``pending`` ones.

        RabbitMQ may already have a pending password if a rotation is in progress or was interrupted.
        """
        return RootCredentials(self.connection_uri, self.username, (self.password, *pending))


@record_class(frozen=True, slots=True)
class RootCredentials:
    """The API URI and credentials of the root user. One of ``passwords`` is the valid one."""

    uri: str
    username: str
    passwords: tuple[str, ...] = field(repr=False)
