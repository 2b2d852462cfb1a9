import type { JSX } from "preact";
import { apiRequest, nullIfDenied } from "../api";
import { useQuery } from "../components/use-query";
import { usePublicOrigin } from "../origin";
import { trustPageUrl } from "../pki/trust-instructions";

interface Listener {
  tls_acme_ca_directory?: string;
  tls_serial_number?: string;
}

async function fetchListeners(): Promise<Listener[]> {
  const options = { namespace: "" }; // only the root namespace has this path
  const response = await nullIfDenied(
    apiRequest<{ listeners: { config: Listener }[] }>("GET", "sys/config/state/sanitized", undefined, options),
  );
  return (response?.data.listeners ?? []).map(({ config }) => config);
}

/** Return the PKI mount that issues the server's own TLS certificate, or "" if an external CA does. */
export async function fetchServerCaMount(): Promise<string> {
  const directories = (await fetchListeners()).map((listener) => listener.tls_acme_ca_directory ?? "");
  return directories.find((directory) => directory && !directory.includes("://")) ?? "";
}

/** Return the serial numbers of the certificates that the PKI mount `mount` of the root namespace issued to listeners. */
export const fetchServerSerials = async (mount: string): Promise<string[]> =>
  (await fetchListeners())
    .filter(({ tls_acme_ca_directory: directory }) => directory?.replace(/\/*$/, "/") === mount)
    .map((listener) => listener.tls_serial_number ?? "");

/** If the server uses its own CA, warns that a new user's browser will not trust it, and links to the trust page. */
export function TrustCaNotice(): JSX.Element | null {
  const mount = useQuery(fetchServerCaMount, []).value;
  const origin = usePublicOrigin();
  if (!mount) return null;
  const url = trustPageUrl(origin, `${mount.replace(/\/*$/, "/")}listener`);
  return (
    <p>
      <strong>The user's device must trust this server's CA first.</strong> Ask them to open <a href={url}>{url}</a>,
      continue past the browser's warning and follow the instructions.
    </p>
  );
}
