import type { JSX } from "preact";
import { useId, useState } from "preact/hooks";
import { Card } from "../components/card";
import { Collapsible } from "../components/collapsible";
import { DescriptionList } from "../components/description-list";
import { ErrorMessage } from "../components/error-message";
import { type ParsedFile, parseExportFile } from "./parse";

/** How to export from each password manager. */
const EXPORT_INSTRUCTIONS: [string, string][] = [
  ["Bitwarden", "Tools, Export vault, file format .json (not encrypted)."],
  ["KeePass", "File, Export, KeePass XML (2.x)."],
  ["KeePassXC", "Database, Export, XML file or CSV file."],
  ["1Password", "File, Export, 1PUX."],
  ["Enpass", "File, Export, As JSON."],
  ["Keeper", "Settings, Export, JSON or CSV."],
  ["Proton Pass", "Settings, Export, JSON or CSV (not encrypted)."],
  ["LastPass", "Advanced options, Export. This creates a CSV file."],
  ["Dashlane", "Settings, Export data, CSV. Extract the archive first."],
  ["NordPass", "Settings, Export items."],
  ["RoboForm", "Options, Data & Sync, Export, CSV file."],
  ["Chrome, Edge", "Settings, Passwords, Export passwords."],
  ["Firefox", "Passwords, three-dot menu, Export passwords."],
  ["Others", "Any CSV file. You can map its columns to fields."],
];

/** Renders the file picker, and parses the selected export in the browser. */
export function ChooseFile({ onParsed }: { onParsed: (parsed: ParsedFile) => void }): JSX.Element {
  const [error, setError] = useState<Error | null>(null);
  const id = useId();
  const handleFile = async (file: File | undefined): Promise<void> => {
    if (!file) return;
    setError(null);
    try {
      onParsed(parseExportFile(new Uint8Array(await file.arrayBuffer()), file.name));
    } catch (failure) {
      setError(failure as Error);
    }
  };
  return (
    <Card title="Choose the exported file">
      <p>
        The file is read in your browser, and only the secrets are sent to the server. You can review them before you
        import.
      </p>
      <div class="field">
        <label for={id}>File</label>
        <input id={id} type="file" onChange={(event) => void handleFile(event.currentTarget.files?.[0])} />
      </div>
      <ErrorMessage error={error} />
      <Collapsible label="How to export from your password manager">
        <DescriptionList items={EXPORT_INSTRUCTIONS} />
      </Collapsible>
    </Card>
  );
}
