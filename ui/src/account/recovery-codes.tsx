import type { JSX } from "preact";
import { Form } from "../parts/form";
import { save } from "../parts/save";
import { useUnsaved } from "../place";

/** Shows new recovery codes, which the server returns only once. */
export function RecoveryCodes({ codes, done }: { codes: string[]; done: () => Promise<void> }): JSX.Element {
  useUnsaved(true, "Close this? The recovery codes are not shown again.");
  const text = `${codes.join("\n")}\n`;
  const download = { label: "Download", action: async () => save(text, "caveau-recovery-codes.txt") };
  return (
    <Form action={done} submit="I have saved the codes" more={[download]}>
      <p>
        If you lose your phone, each of these recovery codes works once instead of a code from the app. Keep them in a
        safe place, separate from your phone and not on this server. They are shown only now.
      </p>
      <pre>{text}</pre>
    </Form>
  );
}
