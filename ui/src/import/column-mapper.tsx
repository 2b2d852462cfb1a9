import type { JSX } from "preact";
import { Card } from "../components/card";
import { Checkbox } from "../components/checkbox";
import { Collapsible } from "../components/collapsible";
import { Select } from "../components/select";
import { Table as Rows } from "../components/table";
import { verbatim } from "../translation";
import {
  CUSTOM_FIELD_COLUMN,
  FIELD_LIST_COLUMN,
  FIELD_NAME_COLUMN,
  FOLDER_COLUMN,
  IGNORED_COLUMN,
  NAME_COLUMN,
  TRAILING_FIELDS_COLUMN,
} from "./headers";
import { NOTES_FIELD, PASSWORD_FIELD, TOTP_FIELD, URL_FIELD, USERNAME_FIELD } from "./item";
import { columnHeaders, type CsvTable } from "./table";

const COLUMN_KIND_OPTIONS = [
  [NAME_COLUMN, "Name"],
  [FOLDER_COLUMN, "Folder"],
  [USERNAME_FIELD, "Username"],
  [PASSWORD_FIELD, "Password"],
  [URL_FIELD, "URL"],
  [TOTP_FIELD, "TOTP key"],
  [NOTES_FIELD, "Notes"],
  [CUSTOM_FIELD_COLUMN, "Custom field"],
  [FIELD_LIST_COLUMN, "Multiple fields (Bitwarden, NordPass)"],
  [FIELD_NAME_COLUMN, "Name of the field in the next column"],
  [TRAILING_FIELDS_COLUMN, "Fields in this and all following columns (RoboForm)"],
  [IGNORED_COLUMN, "Do not import"],
] as const;

/** The number of rows that are previewed and can be selected as the header. */
const PREVIEW_ROWS = 4;

interface Props {
  table: CsvTable;
  kinds: string[];
  onChange: (kinds: string[]) => void;
  /** Called with the index of the new header row, or -1 for none. */
  onHeaderRowChange: (heading: number) => void;
  /** Whether to decode HTML entities. Null hides the option. */
  escaped: boolean | null;
  onEscapedChange: (escaped: boolean) => void;
}

/** Lets the user choose the header row of a CSV file and map its columns to fields. */
export function ColumnMapper({
  table,
  kinds,
  onChange,
  onHeaderRowChange,
  escaped,
  onEscapedChange,
}: Props): JSX.Element {
  const names = columnHeaders(table).map((heading, index) => heading || `Column ${index + 1}`);
  const previewRows = table.rows.slice(0, Math.max(PREVIEW_ROWS, table.headerIndex + 1));
  const headerRow = table.rows[table.headerIndex];
  const choices = (
    <>
      <Select
        label="Header row"
        value={String(table.headerIndex)}
        options={[
          ["-1", "No header row"],
          ...previewRows.map(({ line }, index) => [String(index), `Line ${line}`] as const),
        ]}
        onValueChange={(columnIndex) => onHeaderRowChange(Number(columnIndex))}
      />
      <div class="sides">
        {names.map((heading, index) => (
          <Select
            key={index}
            label={verbatim(heading)}
            value={kinds[index] ?? IGNORED_COLUMN}
            options={COLUMN_KIND_OPTIONS}
            onValueChange={(kind) => onChange(kinds.map((previous, column) => (column === index ? kind : previous)))}
          />
        ))}
      </div>
    </>
  );
  return (
    <Card title="Columns">
      {escaped === null ? null : (
        <Checkbox
          label="Convert &amp;amp;, &amp;lt; and &amp;gt; in this LastPass export back to &amp;, < and >"
          checked={escaped}
          onChange={onEscapedChange}
        />
      )}
      {headerRow && kinds.includes(PASSWORD_FIELD) ? (
        <>
          <p>
            Line {headerRow.line} is the header row: {verbatim(names.join(", "))}.
          </p>
          <Collapsible label="Change column mapping">{choices}</Collapsible>
        </>
      ) : (
        <>
          <p>Check the column mapping. These are the first lines of the file:</p>
          <Rows
            headers={["Line", ...names.map(verbatim)]}
            rows={previewRows.map(({ line, cells }) => [
              line,
              ...names.map((_, index) => verbatim(cells[index] ?? "")),
            ])}
            emptyText=""
          />
          {choices}
        </>
      )}
    </Card>
  );
}
