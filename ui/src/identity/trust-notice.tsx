import type { JSX } from "preact";
import { apiRequest, nullOnClientError } from "../api";
import { useQuery } from "../components/use-query";
import { usePublicOrigin } from "../origin";
import { trustPageUrl } from "../pki/trust-instructions";

interface Configuration {
  listeners: { config: { tls_acme_ca_directory?: string } }[];
}

/** Return the PKI mount that issues the server's own TLS certificate, or "" if an external CA does. */
export async function fetchServerCaMount(): Promise<string> {
  const options = { namespace: "" }; // only the root namespace has this path
  const response = await nullOnClientError(
    apiRequest<Configuration>("GET", "sys/config/state/sanitized", undefined, options),
  );
  const directories = (response?.data.listeners ?? []).map(({ config }) => config.tls_acme_ca_directory ?? "");
  return directories.find((directory) => directory && !directory.includes("://")) ?? "";
}

/** If the server uses its own CA, warns that a new user's browser will not trust it, and links to the trust page. */
export function TrustCaNotice(): JSX.Element | null {
  const mount = useQuery(fetchServerCaMount, []).value;
  const origin = usePublicOrigin();
  if (!mount) return null;
  const url = trustPageUrl(origin, mount);
  return (
    <p>
      <strong>The user's device must trust this server's CA first.</strong> Ask them to open <a href={url}>{url}</a>,
      continue past the browser's warning and follow the instructions.
    </p>
  );
}
