import type { JSX } from "preact";
import { apiRequest, nullOnClientError } from "../api";
import { useQuery } from "../components/use-query";
import { usePublicOrigin } from "../origin";
import { trustPageUrl } from "../pki/trust-instructions";

interface Configuration {
  listeners: { config: { tls_acme_ca_directory?: string; tls_acme_domains?: string[] } }[];
}

/** Return the PKI mount that issues the server's own TLS certificate, and the names in it. Empty for an external CA. */
export async function fetchServerCertificateSource(): Promise<{ mount: string; names: string[] }> {
  const options = { namespace: "" }; // only the root namespace has this path
  const response = await nullOnClientError(
    apiRequest<Configuration>("GET", "sys/config/state/sanitized", undefined, options),
  );
  const sources = (response?.data.listeners ?? []).map(({ config }) => ({
    mount: config.tls_acme_ca_directory ?? "",
    names: config.tls_acme_domains ?? [],
  }));
  return sources.find(({ mount }) => mount && !mount.includes("://")) ?? { mount: "", names: [] };
}

export const fetchServerCaMount = async (): Promise<string> => (await fetchServerCertificateSource()).mount;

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
