import { KeyRound } from "lucide-preact";
import type { JSX } from "preact";
import { EmptyState } from "../components/empty-state";
import { Form } from "../components/form";
import { formatDateTime } from "../format";
import type { KvMount } from "./kv";
import { restoreDeletedSecret, type StoredSecret } from "./secrets-api";

interface Props {
  kv: KvMount;
  name: string;
  secret: StoredSecret;
  onRestored: () => void;
}

/** Explains that a secret or version is deleted or does not exist, and offers to restore a deleted secret. */
export function MissingSecret({ kv, name, secret: { version, restorableUntil, may }, onRestored }: Props): JSX.Element {
  if (restorableUntil) {
    return (
      <EmptyState
        icon={KeyRound}
        title="This secret was deleted"
        text={`It can be restored with all its versions until ${formatDateTime(restorableUntil)}.`}
      >
        {may.restore ? (
          <Form submitLabel="Restore" action={() => restoreDeletedSecret(kv, name).then(onRestored)} />
        ) : null}
      </EmptyState>
    );
  }
  if (!version) {
    return (
      <EmptyState
        icon={KeyRound}
        title="This secret does not exist"
        text="It may have been deleted or renamed. Search for it, or ask the person who sent you the link."
      />
    );
  }
  return (
    <EmptyState
      icon={KeyRound}
      title={`Version ${version} was deleted`}
      text={may.undelete ? undefined : "An administrator may be able to restore it."}
    />
  );
}
