import type { JSX } from "preact";
import { saveTextAsFile } from "../components/download";
import { Form } from "../components/form";
import { useShownOnce } from "../components/shown-once";

/** Shows new recovery codes, which the server returns only once. */
export function RecoveryCodes({ codes, onDone }: { codes: string[]; onDone: () => Promise<void> }): JSX.Element {
  useShownOnce("Close this dialog? The recovery codes will not be shown again.");
  const text = `${codes.join("\n")}\n`;
  const download = { label: "Download", action: async () => saveTextAsFile(text, "caveau-recovery-codes.txt") };
  return (
    <Form action={onDone} submitLabel="I have saved the codes" extraActions={[download]}>
      <p>
        If you lose your phone, each of these recovery codes works once instead of a code from the app. Keep them in a
        safe place, separate from your phone and not on this server. They are shown only now.
      </p>
      <pre>{text}</pre>
    </Form>
  );
}
