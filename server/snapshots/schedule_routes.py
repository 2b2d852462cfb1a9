"""``sys/storage/raft/snapshot-auto``: scheduled snapshots."""

import re
from dataclasses import asdict
from functools import partial
from typing import Annotated, Any

from ...common.clock import optional_rfc3339
from ...common.errors import InvalidRequest, existing
from ...framework import Field, NoParams, Params, Response, delete, list_, read, update
from ...framework.messages import Advice, Trial
from ...framework.wire import LINE, PASTED, SECONDS
from ..access.requests.area import Area
from ..access.requests.request import CoreRequest
from ..mounts.route_groups import RouteGroup
from .records import CONFIG_PREFIX, Schedule, Status, ledger_key
from .restore_report import REPORT_KEY
from .schedule import Schedules

_STORAGE_TYPES = ("local", "aws-s3")
_CREDENTIAL_FIELDS = ("aws_access_key_id", "aws_secret_access_key", "aws_session_token")
_SECRET_FIELD = "aws_secret_access_key"
_SCHEDULE_FIELDS = ("name", "interval", "retain", "file_prefix")
_MIN_INTERVAL_SECONDS = 60
_MAX_RETAINED = 10_000
_FILE_PREFIX_PATTERN = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,63}")


class ScheduleName(Params):
    name: Annotated[str, Field("Name of the schedule.")]


class ScheduleParams(ScheduleName):
    interval: Annotated[int, Field("Time between snapshots, at least one minute.", SECONDS)] = 0
    retain: Annotated[int, Field("Number of snapshots to keep. 0 keeps all, without listing them.")] = 1
    keep_latest: Annotated[
        bool, Field("If true, also keeps one snapshot from soon after the last change, which retain does not count.")
    ] = False
    path_prefix: Annotated[
        str, Field("Directory for local snapshots, or object key prefix in the S3 bucket.", LINE)
    ] = ""
    file_prefix: Annotated[str, Field("Prefix of file names.", PASTED)] = "vault-snapshot"
    storage_type: Annotated[
        str, Field("Type of storage: local or aws-s3. azure-blob and google-gcs are not supported.", PASTED)
    ] = ""
    local_max_space: Annotated[
        int, Field("Maximum total size of the snapshots that the schedule retains, in bytes; 0 for no limit.")
    ] = 0
    local_mount_point: Annotated[
        str, Field("Mount point of the directory's disk. Snapshots fail while no disk is mounted there.", LINE)
    ] = ""
    aws_s3_bucket: Annotated[str, Field("Name of the bucket.", PASTED)] = ""
    aws_s3_region: Annotated[str, Field("Region of the bucket.", PASTED)] = ""
    aws_access_key_id: Annotated[
        str, Field("AWS access key ID. Defaults to the value in the server's environment.", PASTED, sensitive=True)
    ] = ""
    aws_secret_access_key: Annotated[str, Field("AWS secret access key.", LINE, sensitive=True)] = ""
    aws_session_token: Annotated[str, Field("Session token of temporary credentials.", PASTED, sensitive=True)] = ""
    aws_s3_endpoint: Annotated[str, Field("Host of an S3-compatible service other than AWS.", PASTED)] = ""
    aws_s3_disable_tls: Annotated[bool, Field("Connect without TLS.")] = False
    aws_s3_force_path_style: Annotated[
        bool, Field("Put the bucket name in the path, not in the host. This is automatic where a host cannot work.")
    ] = False
    aws_s3_server_side_encryption: Annotated[
        bool, Field("If true, uses S3 server-side encryption with bucket-managed keys.")
    ] = False
    aws_s3_enable_kms: Annotated[bool, Field("Encrypt snapshots with KMS.")] = False
    aws_s3_kms_key: Annotated[str, Field("ID of the KMS key.", PASTED)] = ""


class SnapshotAutoRoutes(RouteGroup):
    area: Area
    schedules: Schedules

    @list_("storage/raft/snapshot-auto/config", sudo=True, not_in_vault=True)
    async def list_schedules(self, req: CoreRequest, p: NoParams) -> dict[str, Any]:
        """List the snapshot schedules."""
        return {"keys": existing(sorted(self.schedules.all))}

    @read("storage/raft/snapshot-auto/config/{name}", sudo=True, not_in_vault=True)
    async def read_schedule(self, req: CoreRequest, p: ScheduleName) -> dict[str, Any]:
        """Read a snapshot schedule, without its credentials."""
        schedule = self.schedules.find(p.name)
        settings = {**asdict(schedule), **schedule.options}
        local = schedule.options["storage_type"] == "local"
        unused_prefix = "aws_s3_" if local else "local_"
        return {
            key: value
            for key, value in settings.items()
            if key not in ("name", "options", *_CREDENTIAL_FIELDS) and not key.startswith(unused_prefix)
        }

    @update("storage/raft/snapshot-auto/config/{name}", sudo=True, not_in_vault=True)
    async def write_schedule(self, req: CoreRequest, p: ScheduleParams) -> Response | None:
        """Create or update a snapshot schedule, and take its first snapshot immediately. Omitted settings keep their
        values.

        Unchanged settings take no snapshot, unless the last one has failed. A request without settings always does.
        """
        schedules = self.schedules
        schedules.check_supported()
        old = schedules.all.get(p.name)
        previous: dict[str, Any] = {**asdict(old), **old.options} if old else {}
        values = {key: previous[key] if key in previous and key not in p.given else getattr(p, key) for key in p.specs}
        _validate_schedule(values)
        if (
            previous.get(_SECRET_FIELD)
            and values["aws_s3_endpoint"] != previous["aws_s3_endpoint"]
            and _SECRET_FIELD not in p.given
        ):
            raise InvalidRequest(
                f"to change aws_s3_endpoint, provide {_SECRET_FIELD} again in the same request, because it will be "
                "used with the new endpoint"
            )
        fields = {key: values.pop(key) for key in _SCHEDULE_FIELDS}
        if not values["local_mount_point"]:
            del values["local_mount_point"]
        if "keep_latest" not in {*p.given, *previous}:  # ``caveau setup`` turns it on unless the owner has chosen
            del values["keep_latest"]
        schedule = Schedule(**fields, options=values)
        schedule.target()  # validates the options
        # While the disk is mounted, a script that repeats local_mount_point="" must not make the schedule forget it.
        clears_mount_point = "local_mount_point" in p.given and not p.local_mount_point
        gives_up_disk = clears_mount_point and await schedules.retention.is_disk_missing(p.name)
        if p.given - {"name"} and schedules.is_in_effect(schedule) and not gives_up_disk:
            # A snapshot would displace an older one. The entry is written anyway, because it may be damaged.
            self.area.of(req).put(CONFIG_PREFIX + p.name, schedule.dump())
            if schedule != old:
                req.on_commit(lambda: schedules.activate(schedule, schedules.statuses.get(p.name, Status())))
        else:
            if "local_mount_point" in p.given:
                req.on_commit(lambda: schedules.retention.forget_mount_point(p.name))
            status = schedules.set(self.area.of(req), schedule)
            req.on_commit(lambda: schedules.activate(schedule, status))
            req.try_setting(Trial("the first snapshot", partial(schedules.wait_for_snapshot, p.name, status), ()))
        others = [
            name for name, other in schedules.all.items() if name != p.name and await other.conflicts_with(schedule)
        ]
        warnings: list[str] = []
        if loss := schedule.describe_loss():
            warnings.append(Advice(f"{loss}."))
        if others:
            warnings.append(
                f"The schedule {others[0]} has the same destination and file_prefix, so their snapshots "
                "look alike: change the file_prefix of one of them."
            )
        if values["storage_type"] == "local" and p.aws_s3_bucket:
            warnings.append(Advice("aws_s3_bucket is ignored, because storage_type is local."))
        return Response(warnings=warnings) if warnings else None

    @delete("storage/raft/snapshot-auto/config/{name}", sudo=True, loses="nothing", not_in_vault=True)
    async def delete_schedule(self, req: CoreRequest, p: ScheduleName) -> None:
        """Delete a schedule. Its snapshots remain, and a new schedule with the same name continues to prune them."""
        self.area.of(req).delete(CONFIG_PREFIX + p.name)
        req.on_commit(lambda: self.schedules.remove(p.name))

    @delete("storage/raft/snapshot-auto/kept/{name}", sudo=True, not_in_vault=True)
    async def dismiss_kept_snapshots(self, req: CoreRequest, p: ScheduleName) -> None:
        """Dismiss the problem about the snapshots that a schedule has found, but has not taken. They remain."""
        retention, name = self.schedules.retention, self.schedules.find(p.name).name
        self.area.of(req).put(ledger_key(name), retention.dismissed(name).dump())
        req.on_commit(lambda: retention.update(name, retention.dismissed(name)))

    @delete("storage/restore-report", sudo=True, not_in_vault=True)
    async def dismiss_restore_report(self, req: CoreRequest, p: NoParams) -> None:
        """Dismiss the problems that name what a restore has undone."""
        self.area.of(req).delete(REPORT_KEY)
        req.on_commit(self.schedules.restore_report.clear)

    @read("storage/raft/snapshot-auto/status/{name}", sudo=True, not_in_vault=True)
    async def schedule_status(self, req: CoreRequest, p: ScheduleName) -> dict[str, Any]:
        """Show the results of a schedule's last snapshots.

        lacks_current_keys is present, and true, until the schedule has stored a snapshot with the current keys.
        unrecorded_snapshots is present if the destination has snapshots of this cluster that the schedule does not
        delete, and is their number.
        """
        schedules = self.schedules
        runner = existing(schedules.runners.get(p.name))
        schedule, status, (since, url) = runner.schedule, runner.status, runner.in_progress
        optional: dict[str, Any] = {"lacks_current_keys": True} if await runner.lacks_current_keys() else {}
        if schedule.retain and (unrecorded := schedules.retention.of(p.name).unrecorded):
            optional["unrecorded_snapshots"] = len(unrecorded)
        if schedule.keeps_latest or status.latest:
            optional["latest_snapshot_file"] = status.latest
        return {
            "consecutive_errors": status.errors + status.latest_errors,
            "last_snapshot_start": optional_rfc3339(status.started),
            "last_snapshot_end": optional_rfc3339(status.ended),
            "last_snapshot_error": status.error or status.latest_error or schedules.describe_overdue(runner),
            "last_snapshot_incomplete": status.incomplete,
            "last_snapshot_url": status.url,
            "last_good_snapshot": optional_rfc3339(status.good),
            "next_snapshot_start": optional_rfc3339(status.due),
            "snapshot_start": optional_rfc3339(since),
            "snapshot_url": url,
        } | optional


def _validate_schedule(values: dict[str, Any]) -> None:
    """Validate the settings of a schedule. Raises InvalidRequest if one is invalid."""
    if values["storage_type"] not in _STORAGE_TYPES:
        raise InvalidRequest(
            f"storage_type must be {' or '.join(_STORAGE_TYPES)}; for other S3-compatible clouds, set aws_s3_endpoint"
        )
    if values["interval"] < _MIN_INTERVAL_SECONDS:
        raise InvalidRequest(f"interval must be at least {_MIN_INTERVAL_SECONDS} seconds")
    if not 0 <= values["retain"] <= _MAX_RETAINED:
        raise InvalidRequest(f"retain must be between 1 and {_MAX_RETAINED}, or 0 to keep all")
    if values["local_max_space"] < 0:
        raise InvalidRequest("local_max_space must not be negative; 0 means no limit")
    if not _FILE_PREFIX_PATTERN.fullmatch(values["file_prefix"]):
        raise InvalidRequest(
            "file_prefix must be 1 to 64 letters, digits, '.', '_' or '-', and begin with a letter or digit"
        )
    for name in ("path_prefix", "local_mount_point"):
        path = values[name]
        if len(path) > 512 or not path.isprintable() or ".." in path.split("/"):
            raise InvalidRequest(f"{name} must be a path of at most 512 characters without '..'")
