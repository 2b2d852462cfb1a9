"""Why a host's project needs attention, and what its owner can do about it.

A host sends only keywords and the names of Compose services, so that no value and no output of a command can be part
of a report. The sentences and the commands are written here.
"""

import re
import shlex
from collections.abc import Mapping
from typing import Any, Final, TypedDict

MAX_NAME_LENGTH: Final = 256
_SERVICE_NAME: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.-]{0,62}")
_MAX_SERVICES: Final = 20

FAILURES: Final = {
    "certificate": "the server cannot issue its certificate",
    "command": "its command has not succeeded",
    "config": "its caveau.toml cannot be used",
    "denied": "it may not read a secret or get a certificate",
    "edited": "a file was edited on the host",
    "missing": "a secret or a field is missing",
    "older": "the server has an older secret than the host",
    "other": "the update failed",
    "pending": "its command has not finished",
    "render": "a file cannot be rendered",
    "restart": "its containers need a restart, because they have an old value",
    "write": "a file cannot be written",
}
CAUSES: Final = {
    "compose": "Compose cannot read the project.",
    "edit": "The service differs from the Compose files, and recreating it also applies that difference.",
    "elsewhere": "The service was started from another directory. Redeploy it in its manager with the new value.",
    "exited": "The service has not run since the update. See its logs, and correct the secret.",
    "guest": "A container of another project uses the service's network, and would lose it.",
    "image": "The service has a newer image, and recreating it also applies that image.",
    "options": "The service was started with other Compose options or files than caveau.toml has.",
    "paused": "The service is paused.",
    "removed": "The service is running, but is no longer in the Compose files.",
    "resource": "A network or volume of the service was changed, and recreating it also applies that change.",
    "scale": "The service has another number of containers than the Compose files specify.",
}


class Diagnosis(TypedDict, total=False):
    """``services`` have the ``cause``. Recreating all of ``recreate`` ends the failure, and cuts nothing off."""

    cause: str
    services: list[str]
    recreate: list[str]


def parse_diagnosis(fields: Mapping[str, Any]) -> Diagnosis:
    """Return the valid parts of a project's report. A newer host may send others, and its report must still count."""
    if (cause := fields.get("cause")) not in tuple(CAUSES):  # a tuple, because the value may be unhashable
        return {}
    return Diagnosis(
        cause=str(cause),
        services=_service_names(fields.get("services")),
        recreate=_service_names(fields.get("recreate")),
    )


def _service_names(names: object) -> list[str]:
    """Return all names or none, because recreating only some of the services could cut off the others."""
    if not isinstance(names, list) or len(names) > _MAX_SERVICES:
        return []
    return names if all(isinstance(name, str) and _SERVICE_NAME.fullmatch(name) for name in names) else []


def describe_diagnosis(directory: str, failure: str, diagnosis: Diagnosis) -> dict[str, Any]:
    """Return the fields of a response. ``remedy`` says what ``command`` does when it is run on the host."""
    # A host shortens a long path, and sends "?" for an unprintable character, so the path could name another directory.
    # A backslash can end a quotation in fish.
    is_usable = directory.startswith("/") and len(directory) < MAX_NAME_LENGTH and not set(directory) & set("?\\")
    if is_usable and failure == "restart" and (services := diagnosis.get("recreate")):
        remedy = "The command recreates the affected services."
        command = (
            f"cd {shlex.quote(directory)} && docker compose up -d --force-recreate --no-deps {shlex.join(services)}"
        )
    elif is_usable and failure == "edited":
        remedy = "To keep the edit, store it in the secret. The command replaces the file instead, and saves a copy."
        command = f"caveau sync -force {shlex.quote(directory)}"
    else:
        remedy, command = "The command shows the details.", "caveau sync status"
    cause = CAUSES.get(diagnosis.get("cause", ""), "")
    return {"cause": cause, "command": command, "remedy": remedy, "services": diagnosis.get("services", [])}
