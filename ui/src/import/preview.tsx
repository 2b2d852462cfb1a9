import { FileKey } from "lucide-preact";
import type { ComponentChildren, ComponentProps, JSX } from "preact";
import { useEffect, useMemo, useRef, useState } from "preact/hooks";
import { Card } from "../components/card";
import { Collapsible } from "../components/collapsible";
import { EmptyState } from "../components/empty-state";
import { Field } from "../components/field";
import { Form } from "../components/form";
import { ListItem as Row } from "../components/list-item";
import { QueryResult } from "../components/query-result";
import { useQuery } from "../components/use-query";
import { Select } from "../components/select";
import { VirtualList } from "../components/virtual-list";
import { pluralize } from "../format";
import { useUnsavedChangesWarning } from "../router";
import { findWritableLocations, formatLocation } from "../secrets/accessible-paths";
import { listKvMounts, toKvMount } from "../secrets/kv";
import { verbatim } from "../translation";
import type { ParsedExport } from "./item";
import { planImport } from "./plan";
import { ImportResult } from "./result";
import { SkippedList } from "./skipped-list";
import { importSecrets } from "./write";

interface Props {
  source: ParsedExport;
  /** Set for a .env file. */
  variableCount?: number;
  /** Shown at the start of the form. */
  children?: ComponentChildren;
  /** Returns to the file picker. */
  onRestart: () => void;
}

/** Previews the secrets to import, lets the user choose a destination, runs the import and shows its result. */
export function ImportPreview({ source, variableCount, children, onRestart }: Props): JSX.Element {
  const destinations = useQuery(async () => findWritableLocations((await listKvMounts()).map(toKvMount)), []);
  const [selectedIndex, setSelectedIndex] = useState("0");
  const [folder, setFolder] = useState("");
  const [doneCount, setDoneCount] = useState(0);
  // The result describes the import as it was started, whatever the form says by now.
  const [result, setResult] = useState<Omit<ComponentProps<typeof ImportResult>, "onRestart"> | null>(null);
  const running = useRef<AbortController | null>(null);
  useEffect(() => () => running.current?.abort(), []);
  const destination = destinations.value?.[Number(selectedIndex)];
  const { secrets, skipped } = useMemo(() => {
    const planned = planImport(source.items, (destination?.folder ?? "") + folder);
    return { ...planned, skipped: [...source.skipped, ...planned.skipped] };
  }, [source, folder, destination]);
  const isDotenv = variableCount !== undefined;
  const entries = isDotenv
    ? pluralize(variableCount, "variable")
    : pluralize(secrets.length + skipped.length, "entry", "entries");
  const allSkipped = [...skipped, ...source.skippedParts];
  useUnsavedChangesWarning(!result);
  if (result) return <ImportResult {...result} onRestart={onRestart} />;
  return (
    <QueryResult query={destinations}>
      {(options) => {
        if (!destination) {
          return (
            <EmptyState
              icon={FileKey}
              title="You do not have permission to write secrets"
              text="Importing requires a KV secrets engine and a policy that lets you write to it."
            >
              <a class="button main" href="#/secrets">
                Secrets
              </a>
            </EmptyState>
          );
        }
        const startImport = async (): Promise<void> => {
          running.current = new AbortController();
          const outcome = await importSecrets(destination.kv, secrets, setDoneCount, running.current.signal);
          const mount = destination.kv.path;
          setResult({ mount, outcome, entryCountText: entries, skipped: allSkipped, mayBeInUse: isDotenv });
        };
        return (
          <Card title={`${pluralize(secrets.length, "secret")} will be imported`}>
            <p>
              {source.product ? `This ${source.product} export` : `This ${isDotenv ? ".env" : "CSV"} file`} has{" "}
              {entries}.
            </p>
            {allSkipped.length && !isDotenv ? (
              <Collapsible label={`Not imported: ${allSkipped.length}`}>
                <SkippedList skipped={allSkipped} />
              </Collapsible>
            ) : null}
            <Form
              submitLabel={`Import ${pluralize(secrets.length, "secret")}`}
              action={startImport}
              hideSubmit={!secrets.length}
              onCancel={() => (running.current ? running.current.abort() : onRestart())}
            >
              {children}
              <div class="sides">
                {options.length > 1 ? (
                  <Select
                    label="Mount"
                    value={selectedIndex}
                    options={options.map((location, index) => [String(index), verbatim(formatLocation(location))])}
                    onValueChange={setSelectedIndex}
                  />
                ) : null}
                <Field
                  label="Folder"
                  value={folder}
                  onValueChange={setFolder}
                  hint={`${isDotenv ? "" : "Folders from your file are created inside this folder. "}Existing secrets are not changed. If another secret has the same name, the new one gets a number.`}
                />
              </div>
              {doneCount ? <progress value={doneCount} max={secrets.length} aria-label="Import progress" /> : null}
            </Form>
            <VirtualList label="Secrets" items={secrets}>
              {({ path, values }, attributes) => (
                <Row
                  icon={FileKey}
                  name={destination.kv.path + path}
                  subtitle={verbatim(Object.keys(values).join(", "))}
                  {...attributes}
                />
              )}
            </VirtualList>
          </Card>
        );
      }}
    </QueryResult>
  );
}
