import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { Brand } from "../components/brand";
import { Checkbox } from "../components/checkbox";
import { DownloadLink } from "../components/download";
import { MaskedValue } from "../components/masked-value";
import { PageTitle } from "../components/page-title";
import { useUnsavedChangesWarning } from "../router";

export interface InitResponse {
  keys?: string[];
  recovery_keys?: string[];
  root_token: string;
}

/** Shows the key shares and root token of a new server. The user must save them before continuing. */
export function InitKeys({ keys, onDone }: { keys: InitResponse; onDone: () => void }): JSX.Element {
  const [saved, setSaved] = useState(false);
  useUnsavedChangesWarning(!saved);
  const shares = keys.keys?.length ? keys.keys : (keys.recovery_keys ?? []);
  return (
    <main class="narrow">
      <Brand />
      <PageTitle text="Save these keys" />
      <p>
        These keys are shown only once. <strong>Without them, your data cannot be recovered.</strong> Store them
        separately from the server.
      </p>
      <ol>
        {shares.map((share, index) => (
          <li key={share}>
            <MaskedValue value={share} label={`key share ${index + 1}`} />
          </li>
        ))}
      </ol>
      <p>
        Root token: <MaskedValue value={keys.root_token} label="root token" />
      </p>
      <p>
        <DownloadLink
          name="caveau-keys.json"
          text={JSON.stringify(keys, null, 2)}
          label="Download keys"
          onClick={() => setSaved(true)}
        />
      </p>
      <Checkbox label="I have saved the keys" checked={saved} onChange={setSaved} />
      <button class="main" disabled={!saved} onClick={onDone}>
        Continue
      </button>
    </main>
  );
}
