import { Plus } from "lucide-preact";
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { apiRequest } from "../api";
import { fetchCapabilities } from "../capabilities";
import { Button } from "../components/button";
import { DialogButton } from "../components/dialog-button";
import { Field } from "../components/field";
import { Form } from "../components/form";
import { MaskedValue } from "../components/masked-value";
import { PolicyField } from "../components/policy-field";
import { useQuery } from "../components/use-query";
import { parseNameList } from "../format";
import { useUnsavedChangesWarning } from "../router";

/** Orphan tokens are not revoked when their creator logs out. */
const CREATE_ORPHAN_PATH = "auth/token/create-orphan";

/** Renders a button that creates a token for an application, as an orphan if permitted. */
export function NewTokenButton({ onCreated }: { onCreated: () => void }): JSX.Element {
  return (
    <DialogButton label="New token" heading="New token for an application" icon={Plus} kind="main">
      {(close) => <NewTokenForm onClose={close} onCreated={onCreated} />}
    </DialogButton>
  );
}

/** Creates a token with a name, policies and a TTL, and shows it once. */
function NewTokenForm({ onClose, onCreated }: { onClose: () => void; onCreated: () => void }): JSX.Element {
  const [name, setName] = useState("");
  const [policies, setPolicies] = useState("");
  const [ttl, setTtl] = useState("");
  const [token, setToken] = useState("");
  useUnsavedChangesWarning(Boolean(token), "Close this dialog? The token will not be shown again.");
  const canCreateOrphan = useQuery(
    async () => (await fetchCapabilities(CREATE_ORPHAN_PATH))(CREATE_ORPHAN_PATH, "update"),
    [],
  ).value;
  const create = async (): Promise<void> => {
    const body = { display_name: name, policies: parseNameList(policies), ...(ttl ? { ttl } : {}) };
    setToken(
      String(
        (await apiRequest("POST", canCreateOrphan ? CREATE_ORPHAN_PATH : "auth/token/create", body)).auth?.client_token,
      ),
    );
    onCreated();
  };
  if (token) {
    return (
      <div role="status">
        <p>Copy the token now. It will not be shown again.</p>
        <div class="suggestion">
          <MaskedValue value={token} label="token" />
        </div>
        <p>
          <Button label="Done" kind="main" onClick={onClose} />
        </p>
      </div>
    );
  }
  return (
    <Form action={create} submitLabel="Create" onCancel={onClose}>
      <Field label="Name" required autofocus value={name} onValueChange={setName} />
      <PolicyField required placeholder="backups" value={policies} onValueChange={setPolicies} />
      <Field
        label="Lifetime"
        placeholder="32 days"
        value={ttl}
        onValueChange={setTtl}
        hint={`For example, 8h or 90d. The application can renew the token.${canCreateOrphan === false ? " The token is revoked when you log out." : ""}`}
      />
    </Form>
  );
}
