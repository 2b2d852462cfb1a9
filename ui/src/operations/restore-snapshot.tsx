import { RotateCcw } from "lucide-preact";
import type { JSX } from "preact";
import { useId, useState } from "preact/hooks";
import { uploadFile } from "../api";
import { DialogButton } from "../components/dialog-button";
import { Form } from "../components/form";
import { formatDateTime, formatTimeAgo } from "../format";
import { SNAPSHOT_PATH } from "./paths";
import { RestoreEffects } from "./restore-effects";
import { RestoreResult } from "./restore-result";
import { readSnapshotTime } from "./snapshot-time";

interface SnapshotFile {
  file: File;
  /** When the snapshot was taken, if its metadata could be read. */
  time: string | null;
}

/** Renders a button that uploads a snapshot, replacing all data on the server. */
export function RestoreSnapshotButton(): JSX.Element {
  return (
    <DialogButton label="Restore a snapshot" icon={RotateCcw}>
      {(close) => <RestoreSnapshotForm onClose={close} />}
    </DialogButton>
  );
}

/** Lets the user choose a snapshot file, shows its age, and uploads it on confirmation. */
function RestoreSnapshotForm({ onClose }: { onClose: () => void }): JSX.Element {
  const [snapshot, setSnapshot] = useState<SnapshotFile | null>(null);
  const [effects, setEffects] = useState<string[] | null>(null);
  const id = useId();
  const handleFile = async (file: File | undefined): Promise<void> =>
    setSnapshot(file ? { file, time: await readSnapshotTime(file) } : null);
  if (effects) return <RestoreResult time={snapshot?.time ?? null} effects={effects} />;
  const restore = async (): Promise<void> => {
    if (snapshot) setEffects(await uploadFile(SNAPSHOT_PATH, snapshot.file));
  };
  return (
    <Form submitLabel="Replace all data" danger hideSubmit={!snapshot} action={restore} onCancel={onClose}>
      <div class="field">
        <label for={id}>File</label>
        <input
          id={id}
          type="file"
          accept=".snap,.gz"
          onChange={(event) => void handleFile(event.currentTarget.files?.[0])}
        />
      </div>
      {snapshot ? (
        <p>
          <strong>
            All changes since{" "}
            {snapshot.time
              ? `${formatDateTime(snapshot.time)} (${formatTimeAgo(snapshot.time)})`
              : "the snapshot was taken"}{" "}
            will be lost
          </strong>
          , including changes to secrets, users, passwords and permissions. The server keeps the current data in a file
          for 30 days, if it can.
        </p>
      ) : (
        <p>
          Restoring replaces all data on this server, for all users. You will see the age of the snapshot before you
          confirm.
        </p>
      )}
      {snapshot && <RestoreEffects />}
    </Form>
  );
}
