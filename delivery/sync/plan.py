"""Decides what a project's files become, and whether they may be replaced. It changes none of them."""

from __future__ import annotations

import os
import shlex
import stat
from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from ...cli import dotenv
from ...common.text import decode_file_text
from . import objections
from .errors import ProjectError
from .merge import Merge, differing, digests_of, merge
from .project import File, Project
from .rendering import format_names, render, render_env, unmanaged_names, values_of, variables_of
from .source import Fetched, Source
from .state import Baseline, Delivered, State, digest
from .target import Content, Target

_MAX_HISTORY = 10


class Change(NamedTuple):
    file: File
    old: Content | None
    new: Content
    delivered: Delivered
    baseline: Baseline
    is_news: bool  # The service may not have these values.
    changed_names: set[str]
    replaces_delivered: bool  # Whatever changes is still in the file as it was last delivered.
    objection: ProjectError | None  # what -force overrules
    old_values: Mapping[str, str]  # of the variables that are replaced or removed
    reverted: list[str]  # the edited variables that have a value which the secret has since replaced


class _Draft(NamedTuple):
    """``values`` is the digest of what the secrets contribute. The variables are empty unless it is an env file."""

    data: bytes
    values: str
    objection: ProjectError | None
    base: Mapping[str, str] = {}
    local: Mapping[str, str] = {}
    remote: Mapping[str, str] = {}
    edits: frozenset[str] = frozenset()


def plan(
    project: Project, state: State, source: Source, secrets: Mapping[str, Fetched], force_command: str
) -> list[Change]:
    """Return a change for each file, even if it stays the same. Raises ProjectError or Outage.

    With ``force_command``, which messages recommend, an objection is an error. Without it, edits are discarded.
    """
    changes = [_plan_file(project, state, file, source, secrets, force=not force_command) for file in project.files]
    for change in changes if force_command else ():
        if error := change.objection:
            if change.file.is_certificate:
                raise ProjectError(error.reason, f"{error}\nTo get a new certificate, run: {force_command}")
            has_values = change.old and values_of(change.file, change.old.data)  # Or an import would erase the secret.
            has_choice = has_values and error.reason not in ("render", "write")
            keep = _keeping_advice(project, state, change, source, secrets) + "\n" if has_choice else ""
            raise ProjectError(error.reason, f"{error}\n{keep}To take the server's values, run: {force_command}")
    return changes


def with_edits(project: Project, state: State, contents: Sequence[Content | None]) -> State:
    """Record the edits, whose undoing is a change. This precedes the plan, which an objection or outage can prevent."""
    reverted, baselines = dict(state.reverted), dict(state.baselines)
    for file, content in zip(project.files, contents, strict=True):
        last = state.files.get(file.path)
        if not (content and last) or last.content == digest(content.data):
            continue
        if not file.is_env:  # Any edit counts, because no digest shows an old password within other text.
            reverted[file.path] = []
        elif isinstance(values := values_of(file, content.data), dict):
            retired = state.retired.get(file.path, ())
            if names := {name for name, value in digests_of(values).items() if value in retired and name in last.names}:
                reverted[file.path] = sorted(names.union(reverted.get(file.path, ())))
            if (baseline := baselines.get(file.path)) and baseline.variables:
                edits = differing(baseline.variables, digests_of(values)).intersection(baseline.variables)
                baselines[file.path] = baseline._replace(edits=sorted(edits.union(baseline.edits)))
    if (reverted, baselines) == (state.reverted, state.baselines):
        return state
    # A repair restores the file of the last delivery, whose fingerprint would let the next pass skip the plan.
    return state._replace(reverted=reverted, baselines=baselines, fingerprint="")


def _plan_file(
    project: Project, state: State, file: File, source: Source, secrets: Mapping[str, Fetched], *, force: bool
) -> Change:
    fields: dict[str, Any] = {name: value for path in file.secrets for name, value in secrets[path].fields.items()}
    target, last, inputs = Target(project.directory, file.path), state.files.get(file.path), digest([file, fields])
    old, history = target.read(), state.baselines[file.path].history if file.path in state.baselines else []
    if file.is_env:
        draft = _draft_env(state, file, old, variables_of(file, fields), force=force)
    else:
        draft = _draft_whole(file, old, last, fields, inputs)
    misplaced = objections.place_objection(project, state, file, old)
    is_trusted = not (misplaced or _has_planted_permissions(state, file, target, old))
    new = _with_permissions(file, draft.data, old if old and is_trusted else _former_permissions(state, file))
    has_new_values = last is not None and last.values != draft.values
    rewritten = differing(draft.local, draft.remote) - draft.edits

    objection = misplaced or draft.objection
    if not old or old.data != new.data:
        if last and has_new_values:
            lost = {name for name in last.names if name not in draft.remote and (name in draft.local or not old)}
            objection = objection or objections.restore_objection(file, state, secrets)
            if draft.values not in history:
                objection = objection or objections.loss_objection(file, state, source, secrets, lost)
        if file.is_env and not file.raw:
            written = {name: value for name, value in draft.remote.items() if name in rewritten}
            objection = objection or objections.reference_objection(file, old.data if old else b"", new.data)
            objection = objection or objections.quoting_objection(project, file, written)

    baseline = Baseline(
        variables=digests_of(draft.remote) if file.is_env else None,
        edits=sorted(draft.edits.intersection(draft.remote)),
        additions=len(draft.edits.difference(draft.remote)),
        history=[*(values for values in history if values != draft.values), draft.values][-_MAX_HISTORY:],
        owner=os.geteuid() if new.user < 0 else new.user,
        mount_point=target.mount_point(),
    )
    local_digests = digests_of(draft.local)
    rotated = differing(draft.base, digests_of(draft.remote))
    reverted = [name for name in baseline.edits if local_digests.get(name) in state.retired.get(file.path, ())]
    # A service may have been started while the file had another value, so undoing an edit is a change like any other.
    earlier_edits = state.baselines[file.path].edits if file.path in state.baselines else []
    undone = set(earlier_edits).difference(baseline.edits)
    repaired = set(state.reverted.get(file.path, ())).difference(reverted) | undone
    is_repaired = bool(repaired) if file.is_env else file.path in state.reverted
    # Putting a deleted file back, or denying other users, changes nothing for a service.
    is_rewritten = new != _closed(file, old) if old else last is None
    return Change(
        file, old, new, Delivered(digest(new.data), draft.values, inputs, sorted(draft.remote)), baseline,
        is_news=has_new_values or is_rewritten or is_repaired,
        changed_names=rotated | rewritten | repaired,
        replaces_delivered=(
            old is not None and old.data != new.data and rotated == rewritten and not (objection or is_repaired)
        ),
        objection=objection,
        reverted=reverted,
        old_values={name: value for name, value in draft.local.items() if name in rewritten and value},
    )  # fmt: skip


def _draft_whole(
    file: File, old: Content | None, last: Delivered | None, fields: dict[str, Any], inputs: str
) -> _Draft:
    # A template with a salted hash or a date has another result each time, although its values are the same.
    values = last.values if last and last.inputs == inputs else ""
    data = old.data if values and old and last and last.content == digest(old.data) else render(file, fields)
    objection = objections.edit_objection(file, old.data, data, last) if old and old.data != data else None
    return _Draft(data, values or digest(data), objection)


def _draft_env(state: State, file: File, old: Content | None, remote: dict[str, str], *, force: bool) -> _Draft:
    last, baseline = state.files.get(file.path), state.baselines.get(file.path)
    local, base = values_of(file, old.data) if old else b"", baseline.variables if baseline else None
    if last and last.inputs and not baseline:  # Release 0.7.0 has stored only one digest, which one side may match.
        sides = (side for side in (local, remote) if isinstance(side, dict) and digest(side) == last.values)
        base = next(map(digests_of, sides), None)
    # A file without any variable is more likely truncated than edited, and a service must not restart with it.
    if not old or base is None or isinstance(local, bytes) or not local:
        data = render_env(file, remote, old.data if old else None)
        objection = objections.edit_objection(file, old.data, data, last) if old and old.data != data else None
        return _Draft(data, digest(remote), objection, base or {}, {} if isinstance(local, bytes) else local, remote)
    merged, objection = merge(base, local, remote), None
    # The merge does not see such a line, and would take a new field of that name for one that the file lacks.
    claimed = unmanaged_names(file, old.data).intersection(remote).difference(base)
    merged = merged._replace(conflicts=merged.conflicts | claimed)
    if force:
        merged = Merge(remote, set(), merged.edits | merged.conflicts)
    if names := format_names(merged.conflicts):
        objection = ProjectError("edited", f"Both {file.path} and {' or '.join(file.secrets)} have changed {names}.")
    data = render_env(file, merged.variables if file.raw else _follow_references(old.data, merged), old.data)
    return _Draft(data, digest(remote), objection, base, local, remote, frozenset(merged.edits))


def _follow_references(old: bytes, merged: Merge) -> dict[str, str]:
    """An edited line such as ``URL=db://${PASSWORD}`` stays as it is, so its value follows the password."""
    variables = dict(merged.variables)
    for _ in merged.edits:  # Each round resolves one more link of a chain of references.
        results = dotenv.contradicted_references(decode_file_text(old), variables)
        if not (followed := {name: value for name, value in results.items() if name in merged.edits and value}):
            break
        variables |= followed
    return variables


def _has_planted_permissions(state: State, file: File, target: Target, old: Content | None) -> bool:
    """The directory's owner cannot change root's file, but can replace it with a readable one that root also owns.

    That file lacks the secret, so a file with the delivered content is ours. An editor keeps the permissions.
    """
    last, permissions = state.files.get(file.path), state.permissions.get(file.path)
    if not (old and last and permissions) or old.permissions == permissions or digest(old.data) == last.content:
        return False
    return target.may_be_swapped(old.user)


def _former_permissions(state: State, file: File) -> Content | None:
    """Return an empty file with the owner, mode and ACL that this one had at the last delivery."""
    if not (access := state.access.get(file.path)):
        return None
    is_own = access.user in (-1, os.geteuid()) and access.group in (-1, os.getegid(), *os.getgroups())
    if os.geteuid() != 0 and not is_own:
        return None  # Only root can give a file away, and the mode was not meant for this user's group.
    acl = None if access.acl is None else bytes.fromhex(access.acl)
    return Content(b"", access.mode, access.user, access.group, acl)


def _closed(file: File, content: Content) -> Content:
    """Deny other users an env file or a key without a ``mode``. Containers often read other files as another user."""
    is_private = (file.is_env or file.is_key) and file.mode < 0
    return content._replace(mode=content.mode & ~stat.S_IRWXO) if is_private else content


def _with_permissions(file: File, data: bytes, old: Content | None) -> Content:
    base, wanted = _closed(file, old or Content(b"")), (file.mode, file.user, file.group)
    mode, user, group = (kept if value < 0 else value for value, kept in zip(wanted, base[1:4], strict=True))
    return Content(data, mode, user, group, base.acl)


def _keeping_advice(
    project: Project, state: State, change: Change, source: Source, secrets: Mapping[str, Fetched]
) -> str:
    file, last, start = change.file, state.files.get(change.file.path), "To keep the file,"
    for name in file.secrets:
        if secrets[name].is_rolled_back and secrets[name].version.created > state.versions[name].created:
            return (
                f"{name} has also been written since, perhaps from a host with a newer file. Compare "
                f"{format_names(change.changed_names) or 'the values'}, and store only what is newer on this host."
            )
    if change.objection and change.objection.reason == "edited" and last and last.inputs != change.delivered.inputs:
        start = f"An update is also waiting. Keeping the file discards it, unless you copy it in first.\n{start}"
    if file.template is not None:
        return f"{start} change its template or the secret to match."
    if len(file.secrets) > 1:
        return f"{start} change the secrets to match."
    path, secret, flags = str(project.directory / file.path), file.secrets[0], source.connection_flags()
    if file.is_env:
        words = ["import", *flags, "-replace", *["-raw"] * file.raw, secret, path]
    else:
        words = ["patch", *flags, secret, f"{file.field}=@{path}"]
    return (
        f"{start} log in as the secret's owner, with the same connection flags, and run: caveau kv {shlex.join(words)}"
    )
