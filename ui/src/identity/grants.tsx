import { Folder, KeyRound, Plus, X } from "lucide-preact";
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { nullIfDenied } from "../api";
import { Button } from "../components/button";
import { Card } from "../components/card";
import { DialogButton } from "../components/dialog-button";
import { Form } from "../components/form";
import { ListItem } from "../components/list-item";
import { SearchableList } from "../components/searchable-list";
import { useQuery } from "../components/use-query";
import { showErrorToast } from "../components/toast";
import { type KvMount, listKvMounts, toKvMount } from "../secrets/kv";
import { verbatim } from "../translation";
import { EMPTY_GRANT, type GrantDraft, GrantFields, toGrant } from "./grant-fields";
import { GrantWarnings } from "./grant-warnings";
import {
  describeLevel,
  fetchHolderGrants,
  type GrantLevel,
  isSecretPath,
  previewGrant,
  removeGrant,
  setGrant,
} from "./grants-api";

interface Props {
  /** The API path of the entity or group. */
  path: string;
}

/** Lists and edits the grants of an entity or group. */
export function GrantsCard({ path }: Props): JSX.Element | null {
  const query = useQuery(async () => {
    const [mounts, grants] = await Promise.all([listKvMounts(), nullIfDenied(fetchHolderGrants(path))]);
    return grants && { kvs: mounts.map(toKvMount), grants: Object.entries(grants) };
  }, [path]);
  if (query.value === null) {
    return (
      <Card title="Access to secrets">
        <p class="quiet">You do not have permission to see the grants.</p>
      </Card>
    );
  }
  if (!query.value) return null;
  const { kvs, grants } = query.value;
  if (!kvs.length && !grants.length) return null;
  return (
    <Card
      title="Access to secrets"
      actions={
        kvs.length ? (
          <DialogButton label="Add grant" icon={Plus}>
            {(close) => <AddGrantForm path={path} kvs={kvs} onClose={close} />}
          </DialogButton>
        ) : null
      }
    >
      {grants.length ? (
        <SearchableList items={grants} label="Search grants" textOf={([grantPath]) => grantPath}>
          {(matches) => (
            <ul class="list wrapped">
              {matches.map(([grantPath, level]) => (
                <GrantRow
                  key={grantPath}
                  kvs={kvs}
                  path={grantPath}
                  level={level}
                  onRemove={() => removeGrant(path, grantPath, level)}
                />
              ))}
            </ul>
          )}
        </SearchableList>
      ) : (
        <p class="quiet">No grants. Policies may still give access to secrets.</p>
      )}
    </Card>
  );
}

interface GrantRowProps {
  kvs: KvMount[];
  path: string;
  level: GrantLevel;
  onRemove: () => Promise<unknown>;
}

/** Renders a grant, with a button that removes it. */
function GrantRow({ kvs, path, level, onRemove }: GrantRowProps): JSX.Element {
  const scope = isSecretPath(path)
    ? "this secret"
    : kvs.some((kv) => kv.path === path)
      ? "the whole mount"
      : "this folder";
  const summary = `Has ${describeLevel(level)} access to ${scope}`;
  return (
    <ListItem icon={isSecretPath(path) ? KeyRound : Folder} name={path.replace(/\/$/, "")} subtitle={summary}>
      <Button
        label={`Remove access to ${verbatim(path)}`}
        icon={X}
        iconOnly
        kind="bare"
        onClick={() => void onRemove().catch(showErrorToast)}
      />
    </ListItem>
  );
}

interface ChangeProps {
  path: string;
}

function AddGrantForm({ path, kvs, onClose }: ChangeProps & { kvs: KvMount[]; onClose: () => void }): JSX.Element {
  const [draft, setDraft] = useState<GrantDraft>({ ...EMPTY_GRANT, level: "reader" });
  const preview = async (): Promise<string[]> => {
    const grant = await toGrant(draft, kvs);
    return grant ? previewGrant(path, grant.path, grant.level) : [];
  };
  const save = async (): Promise<void> => {
    const grant = await toGrant(draft, kvs);
    if (grant) await setGrant(path, grant.path, grant.level);
    onClose();
  };
  return (
    <Form action={save} submitLabel="Grant access" onCancel={onClose}>
      <GrantFields kvs={kvs} value={draft} onChange={setDraft} />
      <GrantWarnings dryRun={preview} inputs={[path, draft]} />
    </Form>
  );
}
