import { Plus } from "lucide-preact";
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { save } from "../api";
import { fetchCapabilities } from "../capabilities";
import { Button } from "../components/button";
import { DialogButton } from "../components/dialog-button";
import { Field } from "../components/field";
import { Form } from "../components/form";
import { MaskedValue } from "../components/masked-value";
import { PolicyField } from "../components/policy-field";
import { QueryResult } from "../components/query-result";
import { useShownOnce } from "../components/shown-once";
import { useQuery } from "../components/use-query";
import { formatDuration } from "../format";

/** Orphan tokens are not revoked when their creator logs out. */
const CREATE_ORPHAN_PATH = "auth/token/create-orphan";

interface NewToken {
  client_token: string;
  /** In seconds. It is 0 if the token does not expire. */
  lease_duration: number;
}

/** Renders a button that creates a token for an application, as an orphan if permitted. */
export function NewTokenButton(): JSX.Element {
  return (
    <DialogButton label="New token" heading="New token for an application" icon={Plus} kind="main">
      {(close) => <NewTokenForm onClose={close} />}
    </DialogButton>
  );
}

/** Creates a token with a name, policies and a TTL, and shows it once. */
function NewTokenForm({ onClose }: { onClose: () => void }): JSX.Element {
  const [name, setName] = useState("");
  const [policies, setPolicies] = useState<string[]>([]);
  const [ttl, setTtl] = useState("");
  const [token, setToken] = useState<NewToken | null>(null);
  useShownOnce("Close this dialog? The token will not be shown again.", { isShown: Boolean(token) });
  const mayCreateOrphan = useQuery(
    async () => (await fetchCapabilities(CREATE_ORPHAN_PATH))(CREATE_ORPHAN_PATH, "update"),
    [],
  );
  const create = async (isOrphan: boolean): Promise<void> => {
    // Without policies, the token would get all of its creator's.
    if (!policies.length) throw new Error("Enter at least one policy.");
    const body = { display_name: name.trim(), policies, ttl: ttl.trim() || undefined };
    const { auth } = await save(isOrphan ? CREATE_ORPHAN_PATH : "auth/token/create", body);
    setToken(auth as unknown as NewToken);
  };
  if (token) {
    return (
      <div role="status">
        <p>
          Copy the token now. It will not be shown again.
          {token.lease_duration ? ` It expires in ${formatDuration(token.lease_duration)}.` : " It never expires."}
        </p>
        <div class="suggestion">
          <MaskedValue value={token.client_token} label="token" />
        </div>
        <p>
          <Button label="Done" kind="main" onClick={onClose} />
        </p>
      </div>
    );
  }
  return (
    <QueryResult query={mayCreateOrphan}>
      {(isOrphan) => (
        <Form action={() => create(isOrphan)} submitLabel="Create" onCancel={onClose}>
          <Field label="Name" required autofocus value={name} onValueChange={setName} />
          <PolicyField required placeholder="backups" value={policies} onValueChange={setPolicies} />
          <Field
            label="Lifetime"
            value={ttl}
            onValueChange={setTtl}
            hint={`For example, 8h or 90d. If this is empty, the server's default applies, and a root token never expires. The application can renew the token.${isOrphan ? "" : " The token is revoked when you log out."}`}
          />
        </Form>
      )}
    </QueryResult>
  );
}
