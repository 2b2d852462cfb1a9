import { Copy } from "lucide-preact";
import type { JSX } from "preact";
import { ApprovalRequiredError, type Data } from "../api";
import { Button } from "../components/button";
import { copyToClipboard } from "../components/clipboard";
import { showErrorToast } from "../components/toast";
import { navigate } from "../router";
import { verbatim } from "../translation";
import { formatValue } from "./diff";
import type { KvMount } from "./kv";
import { readSecretData } from "./secrets-api";
import { isNonSensitive, isTotp, sortedEntries } from "./value-kinds";

/**
 * Return the key and value to copy: the first sensitive one, usually the password, or else the first. Throws if empty.
 */
function primaryValue(data: Data): [string, string] {
  const values = sortedEntries(data).map(([name, value]): [string, string] => [name, formatValue(value)]);
  const sensitive = values.filter(([name, value]) => !isNonSensitive(name, value) && !isTotp(name, value));
  const first = sensitive[0] ?? values[0];
  if (!first) throw new Error("This secret has no values.");
  return first;
}

/** Renders a button that fetches a secret and copies its password without opening it. */
export function CopySecretButton({ kv, name }: { kv: KvMount; name: string }): JSX.Element {
  const title = verbatim(name.split("/").pop() ?? "");
  const handleCopy = async (): Promise<void> => {
    let label = "";
    const readValue = async (): Promise<string> => {
      const { data } = await readSecretData(kv, name, 0);
      const [key, value] = primaryValue((kv.versioned ? data.data : data) as Data);
      label = verbatim(key);
      return value;
    };
    await copyToClipboard(readValue(), () => `${label} of ${title}`);
  };
  return (
    <Button
      label={`Copy the password of ${title}`}
      icon={Copy}
      iconOnly
      kind="bare"
      onClick={() =>
        void handleCopy().catch((error: Error) =>
          error instanceof ApprovalRequiredError ? navigate("secrets", kv.path + name) : showErrorToast(error),
        )
      }
    />
  );
}
