import { Copy } from "lucide-preact";
import type { JSX } from "preact";
import { ApprovalRequiredError, type Data } from "../api";
import { Button } from "../components/button";
import { copyToClipboard } from "../components/clipboard";
import { showErrorToast } from "../components/toast";
import { navigate } from "../router";
import { verbatim } from "../translation";
import type { KvMount } from "./kv";
import { readSecretData } from "./secrets-api";
import { primaryEntry } from "./value-kinds";

/** Renders a button that fetches a secret and copies its password without opening it. */
export function CopySecretButton({ kv, name }: { kv: KvMount; name: string }): JSX.Element {
  const title = verbatim(name.split("/").pop() ?? "");
  const handleCopy = async (): Promise<void> => {
    let label = "";
    const readValue = async (): Promise<string> => {
      const { data } = await readSecretData(kv, name, 0);
      const [key, value] = primaryEntry((kv.versioned ? data.data : data) as Data);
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
