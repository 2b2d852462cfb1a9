import type { JSX } from "preact";
import { useMemo, useState } from "preact/hooks";
import { Breadcrumbs } from "../components/breadcrumbs";
import { PageTitle } from "../components/page-title";
import { ChooseFile } from "./choose-file";
import { ColumnMapper } from "./column-mapper";
import type { ParsedExport } from "./item";
import { ImportPreview } from "./preview";
import { type CsvTable, guessColumnKinds } from "./table";
import { tableToItems } from "./table-items";

/** Imports secrets from a password manager's export. The file is parsed in the browser and never uploaded. */
export function ImportPage(): JSX.Element {
  const [parsed, setParsed] = useState<ParsedExport | CsvTable | null>(null);
  const restart = (): void => setParsed(null);
  return (
    <>
      <Breadcrumbs links={[["#/secrets", "Secrets"]]} />
      <PageTitle text="Import" description="Import passwords from a password manager, a browser or a CSV file." />
      {!parsed ? (
        <ChooseFile onParsed={setParsed} />
      ) : "rows" in parsed ? (
        <TableImport parsed={parsed} onRestart={restart} />
      ) : (
        <ImportPreview source={parsed} onRestart={restart} />
      )}
    </>
  );
}

/** Shows the column mapping of a CSV file, and the preview that results from it. */
function TableImport({ parsed, onRestart }: { parsed: CsvTable; onRestart: () => void }): JSX.Element {
  const [table, setTable] = useState(parsed);
  const [kinds, setKinds] = useState(() => guessColumnKinds(parsed));
  const source = useMemo(() => ({ product: "", skippedParts: [], ...tableToItems(table, kinds) }), [table, kinds]);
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
        escaped={parsed.escaped ? table.escaped : null}
        onEscapedChange={(escaped) => setTable({ ...table, escaped })}
      />
      {kinds.some(Boolean) ? <ImportPreview source={source} onRestart={onRestart} /> : null}
    </>
  );
}
