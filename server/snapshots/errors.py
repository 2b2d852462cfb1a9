"""The errors that all kinds of snapshot destinations share."""

from ...common.errors import StoreError


class NameTaken(StoreError):
    """The destination already has a file with the name of a new snapshot."""

    def __init__(self, url: str, reason: str = "belongs to another server: give each its own file_prefix") -> None:
        super().__init__(f"{url} {reason}")
