import { Plus, Trash2 } from "lucide-preact";
import type { JSX } from "preact";
import { Button } from "../../components/button";
import { Form } from "../../components/form";
import { EMPTY_GRANT, type GrantDraft, GrantFields, toGrant } from "../../identity/grant-fields";
import type { GrantsByPath } from "../../identity/grants-api";
import type { KvMount } from "../../secrets/kv";
import { verbatim } from "../../translation";

export const NEW_GRANT: GrantDraft = { ...EMPTY_GRANT, level: "reader" };

interface Props {
  kvs: KvMount[];
  drafts: GrantDraft[];
  onChange: (drafts: GrantDraft[]) => void;
  onDone: (grants: GrantsByPath) => void;
}

/** Renders the form for the folders and secrets that a machine or CI job may use. It changes nothing on the server. */
export function AccessForm({ kvs, drafts, onChange, onDone }: Props): JSX.Element {
  const resolve = async (): Promise<void> => {
    const grants: GrantsByPath = {};
    for (const grant of await Promise.all(drafts.map((draft) => toGrant(draft, kvs)))) {
      if (!grant) continue;
      if (grant.path in grants) throw new Error(`${verbatim(grant.path)} is listed twice.`);
      grants[grant.path] = grant.level;
    }
    onDone(grants);
  };
  return (
    <Form action={resolve} submitLabel="Continue">
      {drafts.map((draft, index) => (
        <div key={index} class="guide-grant">
          <GrantFields
            kvs={kvs}
            value={draft}
            onChange={(changed) => onChange(drafts.map((other) => (other === draft ? changed : other)))}
          />
          {drafts.length > 1 ? (
            <Button
              label="Remove this folder"
              icon={Trash2}
              kind="bare"
              onClick={() => onChange(drafts.filter((other) => other !== draft))}
            />
          ) : null}
        </div>
      ))}
      <Button label="Add another folder" icon={Plus} onClick={() => onChange([...drafts, { ...NEW_GRANT }])} />
    </Form>
  );
}
