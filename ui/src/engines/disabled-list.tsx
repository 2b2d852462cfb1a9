import { Trash2 } from "lucide-preact";
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { remove } from "../api";
import { ConfirmButton } from "../components/confirm-button";
import { DialogButton } from "../components/dialog-button";
import { Field } from "../components/field";
import { Form } from "../components/form";
import { ListItem } from "../components/list-item";
import { useQuery } from "../components/use-query";
import { formatDateTime } from "../format";
import { type DisabledMount, listDisabledMounts, mayRestoreMounts, restoreMount } from "./disabled-mounts";

/** Lists the disabled mounts that can be restored or purged. Renders nothing if the token may not restore them. */
export function DisabledMountList(): JSX.Element | null {
  const query = useQuery(async () => ((await mayRestoreMounts()) ? listDisabledMounts() : []), []);
  if (!query.value?.length) return null;
  return (
    <section>
      <h2>Disabled</h2>
      <ul class="list">
        {query.value.map((mount) => (
          <ListItem
            key={mount.id}
            icon={Trash2}
            name={mount.path}
            subtitle={`${mount.type}, can be restored until ${formatDateTime(mount.restorableUntil)}`}
          >
            <DialogButton label="Restore" heading={`Restore ${mount.path}`}>
              {(close) => <RestoreMountForm mount={mount} onClose={close} />}
            </DialogButton>
            <ConfirmButton
              label={`Permanently delete ${mount.path}`}
              icon={Trash2}
              question={`Permanently delete all data in ${mount.path}? This cannot be undone.`}
              action={() => remove(`sys/deletions/${mount.id}`)}
            />
          </ListItem>
        ))}
      </ul>
    </section>
  );
}

function RestoreMountForm({ mount, onClose }: { mount: DisabledMount; onClose: () => void }): JSX.Element {
  const [path, setPath] = useState(mount.path);
  return (
    <Form submitLabel="Restore" action={() => restoreMount(mount, path)} onCancel={onClose}>
      <Field label="Path" required value={path} onValueChange={setPath} />
    </Form>
  );
}
