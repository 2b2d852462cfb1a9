import type { JSX } from "preact";
import { useMemo, useState } from "preact/hooks";
import { Breadcrumbs } from "../components/breadcrumbs";
import { Field } from "../components/field";
import { PageTitle } from "../components/page-title";
import { verbatim } from "../translation";
import { ChooseFile } from "./choose-file";
import { ColumnMapper } from "./column-mapper";
import type { DotenvFile } from "./dotenv";
import type { ParsedFile } from "./parse";
import { ImportPreview } from "./preview";
import { type CsvTable, guessColumnKinds } from "./table";
import { tableToItems } from "./table-items";

/** Imports secrets from a .env file or a password manager's export, which is parsed in the browser. */
export function ImportPage(): JSX.Element {
  const [parsed, setParsed] = useState<ParsedFile | null>(null);
  const restart = (): void => setParsed(null);
  return (
    <>
      <Breadcrumbs links={[["#/secrets", "Secrets"]]} />
      <PageTitle
        text="Import"
        description="Import a .env file, or passwords from a password manager, a browser or a CSV file."
      />
      {!parsed ? (
        <ChooseFile onParsed={setParsed} />
      ) : "rows" in parsed ? (
        <TableImport parsed={parsed} onRestart={restart} />
      ) : "variables" in parsed ? (
        <DotenvImport file={parsed} onRestart={restart} />
      ) : (
        <ImportPreview source={parsed} onRestart={restart} />
      )}
    </>
  );
}

/** Previews a .env file as one secret, whose name the user chooses. */
function DotenvImport({ file, onRestart }: { file: DotenvFile; onRestart: () => void }): JSX.Element {
  const [path, setPath] = useState(file.name);
  const folders = path.split("/").filter(Boolean);
  const item = { name: folders.pop() ?? "", folders, values: file.variables };
  const skippedParts = file.skippedNames.map((name) => ({
    name,
    reason: "Variables skipped because of an unresolved $",
  }));
  const variableCount = Object.keys(file.variables).length + skippedParts.length;
  return (
    <ImportPreview
      source={{ product: "", items: [item], skipped: [], skippedParts }}
      variableCount={variableCount}
      onRestart={onRestart}
    >
      {skippedParts.length ? (
        <p>
          <strong>{verbatim(file.skippedNames.join(", "))} will not be imported.</strong> A value can refer only to
          earlier variables in the file. If the $ is part of a password, put the value in single quotes, and choose the
          file again.
        </p>
      ) : null}
      {file.warnings.map((warning) => (
        <p key={warning}>
          <strong>{verbatim(warning)}</strong>
        </p>
      ))}
      <Field
        label="Name"
        required
        value={path}
        onValueChange={setPath}
        hint="The name of the secret, such as immich."
      />
    </ImportPreview>
  );
}

/** Shows the column mapping of a CSV file, and the preview that results from it. */
function TableImport({ parsed, onRestart }: { parsed: CsvTable; onRestart: () => void }): JSX.Element {
  const [table, setTable] = useState(parsed);
  const [kinds, setKinds] = useState(() => guessColumnKinds(parsed));
  const source = useMemo(() => ({ product: "", ...tableToItems(table, kinds) }), [table, kinds]);
  const handleHeaderRowChange = (headerIndex: number): void => {
    const next = { ...table, headerIndex };
    setTable(next);
    setKinds(guessColumnKinds(next));
  };
  return (
    <>
      <ColumnMapper
        table={table}
        kinds={kinds}
        onChange={setKinds}
        onHeaderRowChange={handleHeaderRowChange}
        escaped={parsed.hasEntities ? table.escaped : null}
        onEscapedChange={(escaped) => setTable({ ...table, escaped })}
      />
      {kinds.some(Boolean) ? <ImportPreview source={source} onRestart={onRestart} /> : null}
    </>
  );
}
