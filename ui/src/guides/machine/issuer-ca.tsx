// Chooses the CA that verifies the TLS certificate of a self-hosted GitLab or GitHub.

import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { encodePath, get, nullOnStatus } from "../../api";
import { Field } from "../../components/field";
import { Select } from "../../components/select";
import { useQuery } from "../../components/use-query";
import { listMounts } from "../../engines/mounts";
import { verbatim } from "../../translation";
import { fetchServerCa } from "../server-access";

const OTHER = "other";

/** Return the chain in PEM and the label of each CA. The server's own CA can be in another namespace. */
async function listOwnCas(): Promise<[string, string][]> {
  const labels = new Map<string, string>();
  for (const { path } of await listMounts("secret", "pki")) {
    const chain = await nullOnStatus(get<{ certificate?: string }>(`${encodePath(path)}cert/ca_chain`), 400, 404); // no issuer yet
    labels.set(chain?.certificate?.trim() ?? "", `The CA at ${verbatim(path)}`);
  }
  labels.set(await fetchServerCa(), "This server's own CA");
  return [...labels].filter(([pem]) => pem);
}

/** Return the chosen CA certificates in PEM, or "" for the system's CAs, and the fields that choose them. */
export function useIssuerCa(): [string, JSX.Element] {
  const ownCas = useQuery(listOwnCas, []).value ?? [];
  const [selected, setSelected] = useState("");
  const [pasted, setPasted] = useState("");
  return [
    selected === OTHER ? pasted.trim() : selected,
    <>
      <Select
        label="Certificate authority"
        value={selected}
        options={[["", "A public CA"], ...ownCas, [OTHER, "Another CA"]]}
        onValueChange={setSelected}
        hint="The CA that signed the issuer's TLS certificate."
      />
      {selected === OTHER ? (
        <Field label="CA certificate" multiline value={pasted} onValueChange={setPasted} hint="In PEM format." />
      ) : null}
    </>,
  ];
}
