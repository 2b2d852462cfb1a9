// Imports a .env file into the secret editor, and exports a secret as one.

import { FileDown } from "lucide-preact";
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import type { Data } from "../api";
import { Button } from "../components/button";
import { Checkbox } from "../components/checkbox";
import { Dialog } from "../components/dialog";
import { saveFile } from "../components/download";
import { Field } from "../components/field";
import { Form } from "../components/form";
import { showErrorToast, showToast } from "../components/toast";
import { decodeFileText, NOT_TEXT_MESSAGE } from "../file-text";
import { verbatim } from "../translation";
import { parseDotenv, renderDotenv, toVariableNames } from "./dotenv";
import { otherFormatAdvice } from "./import-formats";

async function readText(file: File): Promise<string> {
  const text = decodeFileText(new Uint8Array(await file.arrayBuffer()));
  if (text === null) throw new Error(NOT_TEXT_MESSAGE);
  return text;
}

/** Run a function of `dotenv.ts`, whose errors contain the names of variables. */
function withVerbatimErrors<T>(run: () => T): T {
  try {
    return run();
  } catch (error) {
    throw new Error(verbatim((error as Error).message));
  }
}

interface ImportProps {
  onImport: (variables: Map<string, string>) => void;
  onClose: () => void;
}

/** Asks for a .env file or its text, and passes the variables to `onImport` unless a line is ambiguous. */
export function ImportDotenvDialog({ onImport, onClose }: ImportProps): JSX.Element {
  const [pastedText, setPastedText] = useState("");
  const [skipUnresolved, setSkipUnresolved] = useState(false);
  const importVariables = async (form: FormData): Promise<void> => {
    const file = form.get("file") as File;
    if (file.name && pastedText) throw new Error("Choose a file or paste its text, but not both.");
    const warnings: string[] = [];
    const warn = (warning: string): void => void warnings.push(verbatim(warning));
    const text = file.name ? await readText(file) : pastedText;
    const advice = otherFormatAdvice(text, file.name);
    if (advice) throw new Error(advice);
    const skippedNames: string[] = [];
    const variables = withVerbatimErrors(() =>
      parseDotenv(text, warn, skipUnresolved ? (name) => skippedNames.push(name) : undefined, warn),
    );
    if (!variables.size) throw new Error("No variables were found.");
    onImport(variables);
    onClose();
    const message = warnings.length
      ? `${warnings.join(" ")} Check the values before you select Save.`
      : "Variables added. Select Save to store them.";
    showToast(skippedNames.length ? `Skipped ${verbatim(skippedNames.join(", "))}. ${message}` : message);
  };
  return (
    <Dialog title="Import .env" onClose={onClose}>
      <Form action={importVariables} submitLabel="Add variables" onCancel={onClose}>
        <p>The quoting rules of Docker Compose apply. Each variable replaces the value with the same name.</p>
        <Field label="File" name="file" type="file" />
        <Field label="Or paste its text" multiline size={8} value={pastedText} onValueChange={setPastedText} />
        <Checkbox
          label="Skip variables with a reference such as ${HOME}"
          checked={skipUnresolved}
          onChange={setSkipUnresolved}
        />
      </Form>
    </Dialog>
  );
}

/** Renders a button that downloads a secret as `<name>.env`. Values that are not strings are written as JSON. */
export function ExportDotenvButton({ name, data }: { name: string; data: Data }): JSX.Element {
  const download = async (): Promise<void> => {
    const keys = Object.keys(data).sort();
    const converted = keys.filter((key) => typeof data[key] !== "string");
    const names = toVariableNames(keys);
    const renamed = keys.flatMap((key, index) => (key === names[index] ? [] : [`${key} as ${names[index]}`]));
    const notes = renamed.length ? [`Exported ${verbatim(renamed.join(", "))}.`] : [];
    const text = withVerbatimErrors(() =>
      renderDotenv(
        keys.map((key, index) => [
          names[index] ?? key,
          converted.includes(key) ? JSON.stringify(data[key]) : String(data[key]),
        ]),
        (warning) => notes.push(verbatim(warning)),
      ),
    );
    saveFile(new File([text], `${name}.env`, { type: "application/octet-stream" }));
    if (converted.length)
      notes.push(`These values are not strings, and were exported as JSON text: ${verbatim(converted.join(", "))}`);
    if (notes.length) showToast(notes.join(" "));
  };
  return <Button label="Export .env" icon={FileDown} onClick={() => void download().catch(showErrorToast)} />;
}
