"""``caveau sync status``: the result of each project's last check. It needs no server."""

from __future__ import annotations

import shlex
import time
from typing import Any

from ...cli import terminal
from ...cli.invocation import Invocation
from ...common.durations import format_compact
from .compose.copies import describe_old
from .decisions import describe_problem
from .errors import ProjectError
from .rendering import describe_edits
from .source import split_versions
from .state import Record, is_service_running

NO_PROJECTS = 'This user has no projects. Run "caveau sync add PATH" in the directory of each.'
_STALE_SECONDS = 3600
_MESSAGES = {
    "pending": "The files are written, but the command has not finished. To wait for it or repeat it, run: caveau sync",
    "stale": "The last check was over an hour ago, so the files may be out of date. To check now, run: caveau sync",
}


def status(run: Invocation) -> int:
    projects = sorted(map(_describe, Record.all()), key=lambda project: project["directory"])
    is_running = is_service_running()
    if not run.is_table:
        run.print_data({"service_running": is_running, "projects": projects})
    elif not projects:
        terminal.error(NO_PROJECTS)
    else:
        run.print_table([_row(project) for project in projects], ("Project", "Status", "Checked", "Secrets"))
        for message in dict.fromkeys(project["message"] for project in projects if project["message"]):
            affected = [project["directory"] for project in projects if project["message"] == message]
            run.echo(f"\n{'All projects' if len(affected) == len(projects) > 1 else ', '.join(affected)}: {message}")
        if not is_running:
            run.echo('\nThe service is not running. Unless cron runs "caveau sync", run: caveau sync install')
    return 0 if projects and all(project["status"] == "current" for project in projects) else 2


def _describe(record: Record) -> dict[str, Any]:
    age = max(int(time.time() - record.path.stat().st_mtime), 0)
    try:
        state = record.load()
    except ProjectError as error:
        return {"directory": "?", "status": error.reason, "message": str(error), "age_seconds": age, "secrets": {}}
    if record.is_outdated():
        advice = f"The disk may be full. To check, run: df -h {shlex.quote(str(record.path.parent))}"
        state = state._replace(failure="write", message=f"Cannot write {record.path}. {advice}")
    conditions = {"offline": bool(state.outage), "pending": state.is_command_due, "stale": age > _STALE_SECONDS}
    name = state.failure or next((name for name, holds in conditions.items() if holds), "current")
    notes = [describe_problem(state), _MESSAGES.get(name, "")]
    notes += [describe_edits(*entry) for entry in state.edited_files.items()]
    notes += describe_old(state.copies)
    secrets, certificates = split_versions(state)
    return {
        "directory": state.directory,
        "status": name,
        "message": "\n".join(filter(None, notes)),
        "age_seconds": age,
        "secrets": secrets,
    } | ({"certificates": list(certificates)} if certificates else {})


def _row(project: dict[str, Any]) -> list[str]:
    secrets = [f"{path} (v{number})" if number else path for path, number in project["secrets"].items()]
    secrets += [f"certificate for {names}" for names in project.get("certificates", ())]
    return [
        project["directory"],
        project["status"],
        f"{format_compact(project['age_seconds'])} ago",
        ", ".join(secrets),
    ]
