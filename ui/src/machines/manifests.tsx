import type { JSX } from "preact";
import { useState } from "preact/hooks";
import type { ApiResponse } from "../api";
import { Field } from "../components/field";
import { Form } from "../components/form";
import { isSameValue } from "../components/same-value";
import { Snippet } from "../components/snippet";
import { WarningList } from "../components/warning-list";
import { usePublicOrigin } from "../origin";
import { fetchManifests, type MachineName } from "./machines-api";

/** Shows the manifests for the External Secrets Operator, which the server generates for the CLI too. */
export function ManifestsForm({ machine }: { machine: MachineName }): JSX.Element {
  const origin = usePublicOrigin();
  const [address, setAddress] = useState<string | null>(null);
  const [ca, setCa] = useState("");
  const [result, setResult] = useState<{ inputs: unknown[]; response: ApiResponse<{ manifests: string }> }>();
  const inputs = [machine, address ?? origin, ca] as const;
  const show = async (): Promise<void> => setResult({ inputs: [...inputs], response: await fetchManifests(...inputs) });
  const response = isSameValue(result?.inputs, inputs) ? result?.response : null;
  return (
    <>
      <Form submitLabel="Show manifests" action={show}>
        <Field
          label="Server address"
          required
          value={address ?? origin}
          onValueChange={setAddress}
          hint="The URL at which pods reach Caveau."
        />
        <Field
          label="CA certificate"
          multiline
          value={ca}
          onValueChange={setCa}
          hint="Leave this empty for a public CA or a home server. With the Helm chart's certificate, paste its ca.crt."
        />
      </Form>
      {response ? (
        <>
          <WarningList warnings={response.warnings} />
          <Snippet label="Manifests" text={response.data.manifests}>
            Apply these with <code>kubectl apply</code>. They need the External Secrets Operator, and contain no
            secrets.
          </Snippet>
        </>
      ) : null}
    </>
  );
}
