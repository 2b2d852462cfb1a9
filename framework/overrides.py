"""Rejects a plugin whose restriction would be skipped, because it has a name that the server does not look up."""


def reject_skipped_overrides(cls: type, **replacements: str) -> None:
    """Raise ImportError if ``cls`` has one of the keywords as a member. Each value is the name to use instead.

    A helper with such a name is rejected too, because it cannot be told from an override. A route handler is not.
    """
    for name, replacement in replacements.items():
        if hasattr(cls, name) and not hasattr(getattr(cls, name), "_routes"):
            raise ImportError(
                f"{cls.__name__}.{name} would have no effect. Rename it to {replacement}, "
                "or to any other name if it is not an override"
            )
