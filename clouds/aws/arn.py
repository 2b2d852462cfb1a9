"""Parses the ARNs of IAM principals."""

from typing import Self

from ...common.errors import InvalidRequest
from ...common.records import record_class

_KINDS = ("user", "role", "assumed-role", "instance-profile")


@record_class(frozen=True, slots=True)
class Principal:
    """An IAM user, role, role session or instance profile.

    ``kind`` is the ARN's resource type; for ``assumed-role``, ``session`` is the session name. ``id`` is the unique ID,
    which changes if the principal is recreated with the same name.
    """

    arn: str
    partition: str
    account: str
    kind: str
    name: str
    session: str = ""
    id: str = ""

    @classmethod
    def parse(cls, arn: str, user_id: str = "") -> Self:
        """Parse an ARN. ``user_id`` is the UserId from STS, which may end in a session name.

        Raises InvalidRequest if the ARN does not name an IAM principal.
        """
        parts = arn.split(":")
        if len(parts) != 6 or parts[0] != "arn" or parts[2] not in ("iam", "sts"):
            raise InvalidRequest(f'error parsing arn "{arn[:255]}": it is not the name of a user or role')
        kind, *path = parts[5].split("/")
        if kind not in _KINDS or not path or not path[-1] or (kind == "assumed-role" and len(path) != 2):
            raise InvalidRequest(f'error parsing arn "{arn[:255]}": unrecognized principal type')
        name, session = path if kind == "assumed-role" else (path[-1], "")
        return cls(arn, parts[1], parts[4], kind, name, session, user_id.partition(":")[0])

    @property
    def canonical(self) -> str:
        """The ARN without its path. For a role session, this is the ARN of the role."""
        return f"arn:{self.partition}:iam::{self.account}:{self.kind.removeprefix('assumed-')}/{self.name}"
