import { Archive, CalendarClock, Camera, Download, Plus, Trash2 } from "lucide-preact";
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
import { SNAPSHOT_CONFIG_PATH, SNAPSHOT_PATH } from "./paths";
import { RestoreSnapshotButton } from "./restore-snapshot";
import { deleteSchedule, listSchedules, type Schedule, takeSnapshotNow } from "./schedule";
import { ScheduleForm } from "./schedule-form";

const POLL_INTERVAL_SECONDS = 5;

/** Shows the snapshot schedules, with buttons to download or restore a snapshot. */
export function SnapshotsPage(): JSX.Element {
  const query = useQuery(async () => {
    const [may, { storage_type }] = await Promise.all([
      fetchCapabilities(SNAPSHOT_PATH, SNAPSHOT_CONFIG_PATH),
      get<SealStatus>("sys/seal-status"),
    ]);
    const mayManage = may(SNAPSHOT_CONFIG_PATH, "list", "update", "sudo");
    return {
      mayManage,
      supported: storage_type !== "inmem",
      mayDownload: may(SNAPSHOT_PATH, "read"),
      mayRestore: may(SNAPSHOT_PATH, "update"),
      schedules: mayManage ? await listSchedules() : [],
    };
  }, []);
  usePolling(query.reload, POLL_INTERVAL_SECONDS);
  const addButton = (
    <DialogButton label="New schedule" icon={Plus}>
      {(close) => (
        <ScheduleForm
          onClose={close}
          onSaved={() => {
            close();
            query.reload();
          }}
        />
      )}
    </DialogButton>
  );
  return (
    <>
      <PageTitle text="Snapshots" description="Each has everything that this server stores, encrypted.">
        {query.value?.mayRestore && query.value.supported ? <RestoreSnapshotButton /> : null}
        {query.value?.mayDownload && query.value.supported ? <DownloadSnapshotButton /> : null}
      </PageTitle>
      <QueryResult query={query}>
        {({ schedules, mayManage, supported }) =>
          !supported ? (
            <EmptyState
              icon={Archive}
              title="This server keeps nothing"
              text="Its data is only in memory, so there is nothing to save. Snapshots need another storage, such as raft."
            />
          ) : schedules.length ? (
            <>
              {schedules.map((schedule) => (
                <ScheduleCard key={schedule.name} schedule={schedule} onChanged={query.reload} />
              ))}
              <p>{addButton}</p>
            </>
          ) : mayManage ? (
            <EmptyState
              icon={CalendarClock}
              title="No snapshots are taken yet"
              text="If the disk fails, everything is lost. Let the server save itself every day."
            >
              {addButton}
            </EmptyState>
          ) : null
        }
      </QueryResult>
      <p class="quiet">
        Keep the unseal keys as long as the snapshots, but in another place. Nobody can open a snapshot without them.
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
        label={busy ? "Downloading…" : "Take one and download it"}
        icon={Download}
        kind="main"
        disabled={busy}
        onClick={() => void takeSnapshot()}
      />
      <ErrorMessage error={error} />
    </>
  );
}

function ScheduleCard({ schedule, onChanged }: { schedule: Schedule; onChanged: () => void }): JSX.Element {
  const { name, interval, retain } = schedule;
  const takeSnapshot = async (): Promise<void> => {
    await takeSnapshotNow(name);
    onChanged();
  };
  const handleDelete = async (): Promise<void> => {
    await deleteSchedule(name);
    onChanged();
  };
  return (
    <Card
      title={name}
      icon={CalendarClock}
      actions={
        <>
          <Button
            label="Take one now"
            icon={Camera}
            disabled={Boolean(schedule.snapshot_start)}
            onClick={() => void takeSnapshot().catch(showErrorToast)}
          />
          <ConfirmButton
            label="Delete the schedule"
            icon={Trash2}
            question={`Delete the schedule ${name}? Its snapshots remain.`}
            action={handleDelete}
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
          ["Problem", schedule.last_snapshot_error || null],
          [
            "Next snapshot",
            <>
              <RelativeTime time={schedule.next_snapshot_start} />, then every{" "}
              {formatDuration(interval).replace(/^1 /, "")}
            </>,
          ],
          ["Kept", retain ? `the newest ${retain}` : "all"],
          ["Where", <code>{schedule.last_snapshot_url || schedule.path_prefix || schedule.aws_s3_bucket}</code>],
        ]}
      />
    </Card>
  );
}

function ScheduleBadge({
  schedule: { snapshot_start, last_snapshot_error, last_good_snapshot },
}: {
  schedule: Schedule;
}): JSX.Element | null {
  if (snapshot_start) return <Badge>being taken</Badge>;
  if (last_snapshot_error) return <Badge kind="bad">failed</Badge>;
  return last_good_snapshot ? <Badge kind="good">tested</Badge> : null;
}
