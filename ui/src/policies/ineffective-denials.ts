// Finds `deny` rules that cannot match. The server stores them, as Vault does, so they leave open what they name.

import type { KvMount } from "../secrets/kv";
import { suggestKvV2Path } from "./kv-v2-path";
import { parsePolicyRules } from "./policy-parser";

export interface IneffectiveDenial {
  path: string;
  reason: string;
}

function explainMismatch(path: string, kvs: KvMount[]): string | null {
  if (path.startsWith("/")) return "No request has a path with two leading slashes.";
  if (path.slice(0, -1).includes("*")) return "A * is a wildcard only at the end. Use + for one segment of a path.";
  const suggestedPath = suggestKvV2Path(path, "read", kvs);
  return suggestedPath && `This is a KV version 2 mount. Use ${suggestedPath} instead.`;
}

export function findIneffectiveDenials(policy: string, kvs: KvMount[]): IneffectiveDenial[] {
  return (parsePolicyRules(policy) ?? []).flatMap(({ path, capabilities }) => {
    const reason = capabilities.includes("deny") && explainMismatch(path, kvs);
    return reason ? [{ path, reason }] : [];
  });
}
