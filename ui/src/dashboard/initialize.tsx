import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { apiRequest } from "../api";
import { Brand } from "../components/brand";
import { Field } from "../components/field";
import { Form } from "../components/form";
import { PageTitle } from "../components/page-title";
import { InitKeys, type InitResponse } from "./init-keys";
import type { SealStatus } from "./seal-status";

/** Initializes a new server, and then shows its unseal or recovery keys and the root token. */
export function InitializePage({ status, onDone }: { status: SealStatus; onDone: () => void }): JSX.Element {
  const [shares, setShares] = useState("5");
  const [threshold, setThreshold] = useState("3");
  const [keys, setKeys] = useState<InitResponse | null>(null);
  if (keys) return <InitKeys keys={keys} onDone={onDone} />;
  const kind = status.type === "shamir" ? "secret" : "recovery";
  const initialize = async (): Promise<void> => {
    const body = { [`${kind}_shares`]: Number(shares), [`${kind}_threshold`]: Number(threshold) };
    setKeys((await apiRequest<InitResponse>("PUT", "sys/init", body)).data);
  };
  return (
    <main class="narrow">
      <Brand />
      <PageTitle text="Initialize this server" />
      <p>
        {kind === "secret"
          ? "The server generates an unseal key and splits it into key shares. After every restart, you enter key shares to unseal the server."
          : "This server uses auto-unseal. It generates a recovery key, which authorizes the most sensitive operations, and splits it into key shares."}
      </p>
      <Form action={initialize} submitLabel="Initialize">
        <Field label="Key shares" type="number" min={1} max={255} required value={shares} onValueChange={setShares} />
        <Field
          label="Key threshold"
          type="number"
          min={1}
          max={shares}
          required
          value={threshold}
          onValueChange={setThreshold}
          hint="The number of key shares required to reconstruct the key. For a personal server, one share and a threshold of 1 are enough."
        />
      </Form>
    </main>
  );
}
