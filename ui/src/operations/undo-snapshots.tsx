import { Undo2 } from "lucide-preact";
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { ALL_WARNINGS, get, save } from "../api";
import { fetchCapabilities } from "../capabilities";
import { Badge } from "../components/badge";
import { Card } from "../components/card";
import { DialogButton } from "../components/dialog-button";
import { Form } from "../components/form";
import { ListItem } from "../components/list-item";
import { useQuery } from "../components/use-query";
import { formatDateTime, formatTimeAgo } from "../format";
import { UNDO_RESTORE_PATH, UNDO_SNAPSHOTS_PATH } from "./paths";
import { RestoreEffects } from "./restore-effects";
import { RestoreResult } from "./restore-result";

interface UndoSnapshot {
  file: string;
  /** The time of the restore that has replaced this data. */
  time: string;
  incomplete: boolean;
}

/** Lists the data that restores have replaced, and restores it. Renders nothing if there is none that the user may see. */
export function UndoSnapshotsCard(): JSX.Element | null {
  const { value } = useQuery(async () => {
    const may = await fetchCapabilities(UNDO_SNAPSHOTS_PATH, UNDO_RESTORE_PATH);
    if (!may(UNDO_SNAPSHOTS_PATH, "read", "sudo")) return null;
    const { snapshots } = await get<{ snapshots: UndoSnapshot[] }>(UNDO_SNAPSHOTS_PATH);
    return { snapshots, mayRestore: may(UNDO_RESTORE_PATH, "update", "sudo") };
  }, []);
  if (!value?.snapshots.length) return null;
  return (
    <Card title="Undo a restore" icon={Undo2}>
      <p>The server keeps the data that a restore has replaced for 30 days.</p>
      <ul class="list wrapped">
        {value.snapshots.map((snapshot) => (
          <ListItem
            key={snapshot.file}
            icon={Undo2}
            name={`Before the restore of ${formatDateTime(snapshot.time)}`}
            isTranslatable
            subtitle={<code>{snapshot.file}</code>}
          >
            {snapshot.incomplete ? <Badge kind="bad">incomplete</Badge> : null}
            {value.mayRestore ? (
              <DialogButton label="Undo this restore">
                {(close) => <UndoForm snapshot={snapshot} onClose={close} />}
              </DialogButton>
            ) : null}
          </ListItem>
        ))}
      </ul>
    </Card>
  );
}

function UndoForm({ snapshot, onClose }: { snapshot: UndoSnapshot; onClose: () => void }): JSX.Element {
  const { file, time, incomplete } = snapshot;
  const [effects, setEffects] = useState<string[] | null>(null);
  if (effects) return <RestoreResult time={time} effects={effects} />;
  const restore = async (): Promise<void> =>
    setEffects((await save(UNDO_RESTORE_PATH, { file, allow_incomplete: incomplete }, ALL_WARNINGS)).warnings);
  return (
    <Form submitLabel="Replace all data" danger action={restore} onCancel={onClose}>
      <p>
        <strong>
          All changes since {formatDateTime(time)} ({formatTimeAgo(time)}) will be lost
        </strong>
        , including the restore at that time. The server keeps the current data in a file for 30 days, if it can.
      </p>
      {incomplete ? (
        <p class="problem">The storage was damaged at that time, so some of this data is damaged or missing.</p>
      ) : null}
      <RestoreEffects />
    </Form>
  );
}
