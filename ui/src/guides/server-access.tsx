// How the commands and configuration files of the guides reach this server.

import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { apiRequest, encodePath, nullOnStatus } from "../api";
import { Checkbox } from "../components/checkbox";
import { useQuery } from "../components/use-query";
import { fetchServerCaMount } from "../identity/trust-notice";
import { isLoopbackUrl, usePublicOrigin } from "../origin";
import { quoteShell } from "../quoting";
import { session } from "../session";

export interface ServerAccess {
  address: string;
  /** Without a trailing slash. Empty for the root namespace. */
  namespace: string;
  /** The CA certificates that clients must trust, in PEM. Empty if the system's CAs are enough. */
  caCertificate: string;
}

/** The name under which clients save `caCertificate`. */
export const CA_FILE = "caveau-ca.pem";

/** Return the CA chain of the server's TLS certificate if the server issues that certificate itself, or else "". */
export async function fetchServerCa(): Promise<string> {
  const mount = await fetchServerCaMount();
  if (!mount) return "";
  const path = `${encodePath(mount.replace(/\/*$/, "/"))}listener/cert/ca_chain`;
  const response = await nullOnStatus(
    apiRequest<{ certificate: string }>("GET", path, undefined, { namespace: "" }),
    400,
    403,
    404,
  );
  return response?.data.certificate.trim() ?? "";
}

/** Return how clients reach the server, and the notes and options to show above the snippets that use it. */
export function useServerAccess(): [ServerAccess, JSX.Element] {
  const address = usePublicOrigin();
  const serverCa = useQuery(fetchServerCa, []).value ?? "";
  // The browser does not reveal which certificate it received, and a reverse proxy can present a different one.
  const [trustServerCa, setTrustServerCa] = useState(true);
  const offerCa = Boolean(serverCa) && address.startsWith("https:");
  const namespace = session.namespace.replace(/\/$/, "");
  return [
    { address, namespace, caCertificate: offerCa && trustServerCa ? serverCa : "" },
    <>
      {isLoopbackUrl(address) ? (
        <p class="quiet">
          The address {address} works only on this computer. On other machines, replace it with an address that they can
          reach.
        </p>
      ) : null}
      {offerCa ? (
        <Checkbox
          label="Trust this server's own CA. Clear this option if a reverse proxy presents a different certificate."
          checked={trustServerCa}
          onChange={setTrustServerCa}
        />
      ) : null}
    </>,
  ];
}

/** Return the shell command that points the CLI at the server. */
export const exportCommand = ({ address, namespace, caCertificate }: ServerAccess): string =>
  `export VAULT_ADDR=${quoteShell(address)}` +
  (namespace ? ` VAULT_NAMESPACE=${quoteShell(namespace)}` : "") +
  (caCertificate ? ` VAULT_CACERT="$PWD/${CA_FILE}"` : "");
