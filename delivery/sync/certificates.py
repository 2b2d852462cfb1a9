"""Plans a delivery with certificates, each of which is treated as a secret with two fields.

The server stores no key, so the files are the only copy. A certificate that is still good is therefore taken from them.
"""

from __future__ import annotations

from collections.abc import Sequence

from ...agent.kv_versions import Version
from .delivery import directories_of
from .errors import ProjectError
from .plan import Change, plan
from .project import BUNDLE_FIELD, CERTIFICATE_FIELDS, Project, certificate_names
from .source import Fetched, Source
from .state import State, digest
from .target import Target

_PLACEHOLDER = Fetched(dict.fromkeys((*CERTIFICATE_FIELDS, BUNDLE_FIELD), "-" * 4096), Version())


def fetch_and_plan(
    project: Project, state: State, source: Source, force_command: str
) -> tuple[dict[str, Fetched], list[Change]]:
    """Return the secrets, and the result of ``plan``. Raises ProjectError or Outage.

    Certificates are issued last, so that the retries of a delivery that cannot succeed issue none.
    """
    secrets, due = dict[str, Fetched](), list[str]()
    for path in filter(certificate_names, project.secrets):
        held = _held_certificate(project, state, path)
        if source.is_certificate_due(path, held.version):
            due.append(path)
        secrets[path] = _PLACEHOLDER if path in due else held
    try:
        secrets |= {path: source.read(path, state) for path in project.secrets if path not in secrets}
        changes = plan(project, state, source, secrets, force_command)
        if not due:
            return secrets, changes
        _rehearse(project, state, changes)
    except ProjectError as error:
        if not (blocked := [path for path in due if state.versions.get(path, Version()).number]):
            raise
        names = ", ".join(name for path in blocked for name in certificate_names(path))
        message = f"{error}\nUntil you correct this, the certificate for {names} is not renewed."
        raise ProjectError(error.reason, message, error.diagnosis) from None
    secrets |= {path: _as_in_files(project, path, source.issue_certificate(path)) for path in due}
    return secrets, plan(project, state, source, secrets, force_command)


def _as_in_files(project: Project, path: str, issued: Fetched) -> Fetched:
    """Return the fields that the project's files have, which are those that ``_held_certificate`` finds later."""
    bundle = "".join(issued.fields[name].rstrip("\n") + "\n" for name in CERTIFICATE_FIELDS)
    fields = {**issued.fields, BUNDLE_FIELD: bundle}
    names = [str(file.field) for file in project.files if file.secrets == (path,)]
    return issued._replace(fields={name: fields[name] for name in names})


def _held_certificate(project: Project, state: State, path: str) -> Fetched:
    """Return the delivered certificate, or the placeholder if one of its files or their settings has changed."""
    files = [file for file in project.files if file.secrets == (path,)]
    contents = [content.data if (content := Target(project.directory, file.path).read()) else b"" for file in files]
    fields = {str(file.field): data.decode(errors="replace") for file, data in zip(files, contents, strict=True)}
    for file, data in zip(files, contents, strict=True):
        last = state.files.get(file.path)
        if not last or (last.content, last.inputs) != (digest(data), digest([file, fields])):
            return _PLACEHOLDER
    return Fetched(fields, state.versions.get(path, Version()))


def _rehearse(project: Project, state: State, changes: Sequence[Change]) -> None:
    """Raise ProjectError if a file cannot be written."""
    directories = directories_of(project, state)
    for change in changes:
        if change.new != change.old:
            target = Target(project.directory, change.file.path)
            try:
                target.stage(change.new, directories)
            finally:
                target.discard()
