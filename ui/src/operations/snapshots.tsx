import { Archive, CalendarClock, Camera, Download, Pencil, Plus, RotateCcw, Trash2 } from "lucide-preact";
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { downloadFile, get } from "../api";
import { fetchCapabilities } from "../capabilities";
import { Badge } from "../components/badge";
import { Button } from "../components/button";
import { Card } from "../components/card";
import { ConfirmButton } from "../components/confirm-button";
import { DescriptionList } from "../components/description-list";
import { DialogButton } from "../components/dialog-button";
import { saveFile } from "../components/download";
import { EmptyState } from "../components/empty-state";
import { ErrorMessage } from "../components/error-message";
import { PageTitle } from "../components/page-title";
import { QueryResult } from "../components/query-result";
import { usePolling, useQuery } from "../components/use-query";
import { RelativeTime } from "../components/relative-time";
import { showErrorToast } from "../components/toast";
import type { SealStatus } from "../dashboard/seal-status";
import { formatDuration } from "../format";
import { GUIDES_ROUTE } from "../guides/guide";
import { routeHref } from "../router";
import { SCHEDULED_RESTORE_PATH, SNAPSHOT_CONFIG_PATH, SNAPSHOT_PATH } from "./paths";
import { RestoreSnapshotButton } from "./restore-snapshot";
import { deleteSchedule, listSchedules, type Schedule, takeSnapshotNow } from "./schedule";
import { ScheduleForm } from "./schedule-form";
import { UndoSnapshotsCard } from "./undo-snapshots";

const POLL_INTERVAL_SECONDS = 5;

/** Shows the snapshot schedules, with buttons to download or restore a snapshot. */
export function SnapshotsPage(): JSX.Element {
  const query = useQuery(async () => {
    const [may, { storage_type }] = await Promise.all([
      fetchCapabilities(SNAPSHOT_PATH, SNAPSHOT_CONFIG_PATH, SCHEDULED_RESTORE_PATH),
      get<SealStatus>("sys/seal-status"),
    ]);
    const mayManage = may(SNAPSHOT_CONFIG_PATH, "list", "update", "sudo");
    return {
      mayManage,
      supported: storage_type !== "inmem",
      mayDownload: may(SNAPSHOT_PATH, "read"),
      mayRestore: may(SNAPSHOT_PATH, "update"),
      mayRestoreScheduled: may(SCHEDULED_RESTORE_PATH, "update"),
      schedules: mayManage ? await listSchedules() : [],
    };
  }, []);
  usePolling(query.reload, POLL_INTERVAL_SECONDS);
  const addButton = (
    <DialogButton label="New schedule" icon={Plus}>
      {(close) => (
        <ScheduleForm
          onClose={close}
          suggestedName={query.value?.schedules.length ? "" : "daily"}
          suggestedDirectory={query.value?.schedules.find(({ storage_type }) => storage_type === "local")?.path_prefix}
        />
      )}
    </DialogButton>
  );
  return (
    <>
      <PageTitle text="Snapshots" description="A snapshot is an encrypted backup of all data on this server.">
        {query.value?.mayRestore && query.value.supported ? <RestoreSnapshotButton /> : null}
        {query.value?.mayDownload && query.value.supported ? <DownloadSnapshotButton /> : null}
      </PageTitle>
      <QueryResult query={query}>
        {({ schedules, mayManage, mayRestoreScheduled, supported }) =>
          !supported ? (
            <EmptyState
              icon={Archive}
              title="This server uses in-memory storage"
              text="Snapshots require persistent storage, such as raft."
            />
          ) : schedules.length ? (
            <>
              {schedules.map((schedule) => (
                <ScheduleCard key={schedule.name} schedule={schedule} />
              ))}
              <div class="buttons">
                {addButton}
                {mayRestoreScheduled ? (
                  <a class="button" href={routeHref(GUIDES_ROUTE, "restore")}>
                    <RotateCcw />
                    Restore a scheduled snapshot
                  </a>
                ) : null}
              </div>
            </>
          ) : mayManage ? (
            <EmptyState
              icon={CalendarClock}
              title="No snapshots are scheduled"
              text="Without snapshots, a disk failure destroys all data. Create a schedule to take one every day."
            >
              {addButton}
            </EmptyState>
          ) : (
            <p class="quiet">You do not have permission to manage the snapshot schedules.</p>
          )
        }
      </QueryResult>
      <UndoSnapshotsCard />
      <p class="quiet">
        You need the unseal keys to restore a snapshot. Keep them for as long as you keep the snapshots, but in a
        different place.
      </p>
    </>
  );
}

function DownloadSnapshotButton(): JSX.Element {
  const [busy, setBusy] = useState(false);
  const [error, setError] = useState<Error | null>(null);
  const takeSnapshot = async (): Promise<void> => {
    setBusy(true);
    setError(null);
    await downloadFile(SNAPSHOT_PATH).then(saveFile, setError);
    setBusy(false);
  };
  return (
    <>
      <Button
        label={busy ? "Downloading…" : "Download a snapshot"}
        icon={Download}
        kind="main"
        disabled={busy}
        onClick={() => void takeSnapshot()}
      />
      <ErrorMessage error={error} />
    </>
  );
}

function ScheduleCard({ schedule }: { schedule: Schedule }): JSX.Element {
  const { name, interval, retain } = schedule;
  return (
    <Card
      title={name}
      icon={CalendarClock}
      actions={
        <>
          <DialogButton label={`Edit ${name}`} icon={Pencil} iconOnly kind="bare">
            {(close) => <ScheduleForm schedule={schedule} onClose={close} />}
          </DialogButton>
          <ConfirmButton
            label="Delete schedule"
            icon={Trash2}
            question={`Delete the schedule ${name}? Existing snapshots are kept.`}
            action={() => deleteSchedule(schedule)}
          />
        </>
      }
    >
      <DescriptionList
        items={[
          [
            "Last snapshot",
            <>
              {schedule.last_good_snapshot ? <RelativeTime time={schedule.last_good_snapshot} /> : "none yet"}{" "}
              <ScheduleBadge schedule={schedule} />
            </>,
          ],
          ["Error", schedule.last_snapshot_error || null],
          [
            "Next snapshot",
            <>
              <RelativeTime time={schedule.next_snapshot_start} />, then every{" "}
              {formatDuration(interval).replace(/^1 /, "")}
            </>,
          ],
          ["Snapshots kept", retain ? `the newest ${retain}` : "all"],
          ["Destination", <code>{[schedule.aws_s3_bucket, schedule.path_prefix].filter(Boolean).join("/")}</code>],
          ["Latest file", schedule.last_snapshot_url ? <code>{schedule.last_snapshot_url}</code> : null],
        ]}
      />
      <Button
        label="Take snapshot now"
        icon={Camera}
        disabled={Boolean(schedule.snapshot_start)}
        onClick={() => void takeSnapshotNow(name).catch(showErrorToast)}
      />
    </Card>
  );
}

function ScheduleBadge({
  schedule: { snapshot_start, last_snapshot_error, last_good_snapshot },
}: {
  schedule: Schedule;
}): JSX.Element | null {
  if (snapshot_start) return <Badge>in progress</Badge>;
  if (last_snapshot_error) return <Badge kind="bad">failed</Badge>;
  return last_good_snapshot ? <Badge kind="good">verified</Badge> : null;
}
