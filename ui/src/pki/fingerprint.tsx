import { sha256 } from "@noble/hashes/sha2.js";
import { bytesToHex } from "@noble/hashes/utils.js";
import type { ComponentChildren, JSX } from "preact";
import { apiRequest, encodePath } from "../api";
import { QueryResult } from "../components/query-result";
import { useQuery } from "../components/use-query";

async function fetchFingerprint(mount: string): Promise<string> {
  const path = `${encodePath(mount.replace(/\/*$/, "/"))}cert/ca`;
  const { data } = await apiRequest<{ certificate?: string }>("GET", path, undefined, { token: "", namespace: "" });
  const base64 = data.certificate?.split("-----")[2];
  if (!base64) throw new Error("There is no CA certificate at this address.");
  const der = Uint8Array.from(atob(base64), (byte) => byte.charCodeAt(0));
  return bytesToHex(sha256(der))
    .toUpperCase()
    .replace(/..(?!$)/g, "$&:");
}

/** Shows the SHA-256 fingerprint of a CA after an explanation. `mount` includes the namespace. Needs no login. */
export function CaFingerprint({ mount, children }: { mount: string; children: ComponentChildren }): JSX.Element {
  const query = useQuery(() => fetchFingerprint(mount), [mount]);
  return (
    <QueryResult query={query}>
      {(fingerprint) => (
        <p>
          {children} <code class="fingerprint">{fingerprint}</code>
        </p>
      )}
    </QueryResult>
  );
}
