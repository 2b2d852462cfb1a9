import { Archive } from "lucide-preact";
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { ALL_WARNINGS, apiRequest, save } from "../api";
import { Badge } from "../components/badge";
import { Button } from "../components/button";
import { Card } from "../components/card";
import { Checkbox } from "../components/checkbox";
import { EmptyState } from "../components/empty-state";
import { Form } from "../components/form";
import { QueryResult } from "../components/query-result";
import { Steps } from "../components/steps";
import { Table } from "../components/table";
import { useQuery } from "../components/use-query";
import { formatDateTime, formatTimeAgo } from "../format";
import { SCHEDULED_RESTORE_PATH, SCHEDULED_SNAPSHOTS_PATH } from "../operations/paths";
import { RestoreEffects } from "../operations/restore-effects";
import { RestoreResult } from "../operations/restore-result";
import { navigate } from "../router";

const STEPS = [
  ["Snapshot", "Choose the time to return to."],
  ["Confirm", "The server verifies the snapshot before it changes anything."],
  ["Check", "Log in again, and check your data."],
] as const;

const INITIAL_ROWS = 10;

interface StoredSnapshot {
  schedule: string;
  file: string;
  time: string;
  /** Whether it was taken of damaged storage, so some of its data is damaged or missing. */
  incomplete: boolean;
}

/** Guides the user through restoring one of the snapshots that the server's schedules have stored. */
export function RestoreGuide(): JSX.Element {
  const [snapshot, setSnapshot] = useState<StoredSnapshot | null>(null);
  const [effects, setEffects] = useState<string[] | null>(null);
  return (
    <>
      <Steps steps={STEPS} current={effects ? 2 : snapshot ? 1 : 0} />
      {!snapshot ? (
        <SnapshotList onSelect={setSnapshot} />
      ) : !effects ? (
        <Card title="Confirm the restore">
          <ConfirmForm snapshot={snapshot} onBack={() => setSnapshot(null)} onRestored={setEffects} />
        </Card>
      ) : (
        <Card title="Check your data">
          <RestoreResult time={snapshot.time} effects={effects} onContinue={() => navigate("")} />
        </Card>
      )}
    </>
  );
}

function SnapshotList({ onSelect }: { onSelect: (snapshot: StoredSnapshot) => void }): JSX.Element {
  const query = useQuery(() => apiRequest<{ snapshots: StoredSnapshot[] }>("GET", SCHEDULED_SNAPSHOTS_PATH), []);
  const [showAll, setShowAll] = useState(false);
  return (
    <QueryResult query={query}>
      {({ data: { snapshots }, warnings }) => (
        <>
          {warnings.map((warning) => (
            <p key={warning} class="problem" role="alert">
              {warning}
            </p>
          ))}
          {snapshots.length ? (
            <Card title="Choose a snapshot">
              <Table
                headers={["Taken", "Schedule", "Restore"]}
                emptyText=""
                rows={(showAll ? snapshots : snapshots.slice(0, INITIAL_ROWS)).map((snapshot) => [
                  <>
                    {formatDateTime(snapshot.time)} <span class="quiet">({formatTimeAgo(snapshot.time)})</span>{" "}
                    {snapshot.incomplete ? <Badge kind="bad">incomplete</Badge> : null}
                  </>,
                  snapshot.schedule,
                  <Button label="Select" aria-label={`Select ${snapshot.file}`} onClick={() => onSelect(snapshot)} />,
                ])}
              />
              {!showAll && snapshots.length > INITIAL_ROWS ? (
                <p>
                  <Button label={`Show all ${snapshots.length} snapshots`} onClick={() => setShowAll(true)} />
                </p>
              ) : null}
            </Card>
          ) : (
            <EmptyState
              icon={Archive}
              title="No scheduled snapshots were found"
              text="On the Snapshots page, you can create a schedule, or restore a snapshot from a file."
            >
              <a class="button" href="#/snapshots">
                Go to Snapshots
              </a>
            </EmptyState>
          )}
        </>
      )}
    </QueryResult>
  );
}

interface ConfirmProps {
  snapshot: StoredSnapshot;
  onBack: () => void;
  onRestored: (effects: string[]) => void;
}

function ConfirmForm({
  snapshot: { schedule, file, time, incomplete },
  onBack,
  onRestored,
}: ConfirmProps): JSX.Element {
  const [allowIncomplete, setAllowIncomplete] = useState(false);
  const restore = async (): Promise<void> => {
    const body = { schedule, file, allow_incomplete: allowIncomplete };
    onRestored((await save(SCHEDULED_RESTORE_PATH, body, ALL_WARNINGS)).warnings);
  };
  return (
    <Form
      action={restore}
      submitLabel="Replace all data"
      danger
      hideSubmit={incomplete && !allowIncomplete}
      onCancel={onBack}
      cancelLabel="Back"
    >
      <p>
        <strong>
          All changes since {formatDateTime(time)} ({formatTimeAgo(time)}) will be lost
        </strong>
        , including changes to secrets, users, passwords and permissions. The server keeps the current data in a file
        for 30 days, if it can.
      </p>
      <RestoreEffects />
      <p class="quiet">
        The snapshot is <code>{file}</code> of the schedule {schedule}. After the restore, the schedule takes a new
        snapshot and may delete its oldest one.
      </p>
      {incomplete ? (
        <>
          <p class="problem">
            The storage was damaged when this snapshot was taken, so some of its data is damaged or missing. Choose a
            complete snapshot if you can.
          </p>
          <Checkbox
            label="Restore this incomplete snapshot anyway"
            checked={allowIncomplete}
            onChange={setAllowIncomplete}
          />
        </>
      ) : null}
    </Form>
  );
}
