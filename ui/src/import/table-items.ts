// Converts the rows of a CSV table to items, given a column mapping.

import type { CsvRow } from "./csv";
import {
  CUSTOM_FIELD_COLUMN,
  FIELD_LIST_COLUMN,
  FIELD_NAME_COLUMN,
  FOLDER_COLUMN,
  headerMatches,
  IGNORED_COLUMN,
  NAME_COLUMN,
  TRAILING_FIELDS_COLUMN,
} from "./headers";
import {
  collectValues,
  NOTES_FIELD,
  type ParsedExport,
  PASSWORD_FIELD,
  REASON_DELETED,
  type SkippedItem,
  TOTP_FIELD,
  URL_FIELD,
  USERNAME_FIELD,
} from "./item";
import { keeperFieldName } from "./keeper";
import { containsReference, REASON_UNRESOLVED_REFERENCE } from "./references";
import { columnHeaders, type CsvTable } from "./table";

type Pair = readonly [string, string];

/** Parse a cell of custom fields: `name: value` lines (Bitwarden), or a JSON array of fields or URLs (NordPass). */
function parseCustomFields(text: string): Pair[] {
  if (/^\[.*\]$/s.test(text)) {
    try {
      const fields = JSON.parse(text) as (string | { label?: string; value?: unknown })[];
      return fields.map((field) => {
        if (typeof field === "string") return [URL_FIELD, field];
        return [field.label ?? "", typeof field.value === "string" ? field.value : JSON.stringify(field)];
      });
    } catch {
      // not JSON, just text in brackets
    }
  }
  return text.split(/\r\n|\r|\n/).flatMap((line): Pair[] => {
    const [, name, value] = /^(.*?): (.*)$/s.exec(line) ?? [];
    return value === undefined ? (line.trim() ? [["field", line]] : []) : [[name ?? "", value]];
  });
}

/** Enpass's field labels. It prefixes those of secret values with an asterisk. */
const FIELD_BY_ENPASS_LABEL: Record<string, string> = {
  Username: USERNAME_FIELD,
  Password: PASSWORD_FIELD,
  Website: URL_FIELD,
  "One-time code": TOTP_FIELD,
};

const fieldNameForLabel = (label: string): string =>
  FIELD_BY_ENPASS_LABEL[label.replace(/^\*/, "")] ?? keeperFieldName(label.replace(/^\*/, ""));

const ROBOFORM_EMPTY_VALUE = "$DefaultValue$";

/** Parse a RoboForm field, which has the form `name$,,,type,value`. */
function parseRoboFormField(cell: string): Pair[] {
  const [, name = "", value = ""] = /^([^,]*?)\$?,[^,]*,[^,]*,[^,]*,(.*)$/s.exec(cell) ?? ["", "field", cell];
  return [[name, value]];
}

/** Return the custom fields that the column at `index` contributes to a row. Standard columns contribute none. */
function extraFields(kind: string, heading: string, cells: string[], index: number): Pair[] {
  const [cell = "", next] = cells.slice(index, index + 2);
  if (kind === CUSTOM_FIELD_COLUMN) return [[heading, cell]];
  if (kind === FIELD_LIST_COLUMN) return parseCustomFields(cell);
  if (kind === TRAILING_FIELDS_COLUMN) return cells.slice(index).flatMap(parseRoboFormField);
  if (kind === FIELD_NAME_COLUMN) {
    // A trailing label without a value is a note. Spreadsheets pad short rows with empty cells.
    const isLabel = next !== undefined && /^(\*.*|Username|Password|Website|E-mail)$/.test(cell);
    const isNote = !isLabel && !cells.slice(index + 1).some(Boolean);
    return [isNote ? [NOTES_FIELD, cell] : [fieldNameForLabel(cell), next ?? ""]];
  }
  return [];
}

const REPEATABLE_KINDS = [CUSTOM_FIELD_COLUMN, FIELD_LIST_COLUMN, FIELD_NAME_COLUMN];

/** Check whether the column at `index` reaches the items. Of several columns of a standard kind, only the first does. */
function isColumnImported(kinds: string[], index: number): boolean {
  const kind = kinds[index] ?? IGNORED_COLUMN;
  if (kinds[index - 1] === FIELD_NAME_COLUMN || kinds.slice(0, index).includes(TRAILING_FIELDS_COLUMN)) return true;
  return kind !== IGNORED_COLUMN && (REPEATABLE_KINDS.includes(kind) || kinds.indexOf(kind) === index);
}

/** List the lines above the header, and the columns that have a value but are not imported. */
function omittedParts(table: CsvTable, kinds: string[]): SkippedItem[] {
  const titleRows = table.rows.slice(0, Math.max(0, table.headerIndex));
  const rows = table.rows.slice(table.headerIndex + 1);
  const columns = columnHeaders(table).flatMap((header, index) => {
    const isOmitted = !isColumnImported(kinds, index) && rows.some(({ cells }) => cells[index]?.trim());
    return isOmitted ? [header || `Column ${index + 1}`] : [];
  });
  return [
    ...titleRows.map(({ line }) => ({ name: `line ${line}`, reason: "Lines above the header row" })),
    ...columns.map((name) => ({ name, reason: "Columns" })),
  ];
}

/** In KeePassXC's exports, the first folder is the database, and the second may be the localized recycle bin. */
const KEEPASSXC_HEADERS = ["Group", "Title", "Username", "Password", "URL", "Notes"];
const RECYCLE_BIN_NAME =
  /^(Recycle Bin|Papierkorb|Corbeille|Papelera|Paperera|Cestino|Prullenbak|Papirkurv|Papperskorg|Roskakori|Kosz|Koš|Kôš|Koš za smeće|Kuka|Lixeira|Reciclagem|Coș de gunoi|Çöp kutusu|Prügikast|Šiukšlinė|Keranjang Sampah|Корзина|Смітник|Кошче|Корпа за отпатке|Κάδος Ανακύκλωσης|סל־מחזור|سلة المهملات|ゴミ箱|휴지통|回收站|回收桶|ถังขยะ)$/;

/** Bitwarden joins an entry's URIs with commas, which a URI can also contain. */
const URI_SEPARATOR = /,(?=[a-z][\w+.-]*:\/\/|(?:[\w-]+\.)+[a-z]{2,}(?:[/:,]|$))/i;

const hostnameOf = (address: string): string => {
  try {
    return new URL(address).hostname;
  } catch {
    return address;
  }
};

const HTML_ENTITIES: Record<string, string> = { amp: "&", lt: "<", gt: ">", quot: '"', "#39": "'" };
const decodeHtmlEntities = (text: string): string =>
  text.replace(/&(amp|lt|gt|quot|#39);/g, (_, name: string) => HTML_ENTITIES[name] ?? "");

/**
 * Convert a table to items, with `kinds` giving each column's meaning. Malformed and deleted rows are skipped with a
 * reason. Rows without a name, as browsers export them, are named after their URL's host.
 */
export function tableToItems(table: CsvTable, kinds: string[]): Omit<ParsedExport, "product"> {
  const headers = columnHeaders(table);
  const isKeePassXc = KEEPASSXC_HEADERS.every((name) => headers.some((header) => headerMatches(header, name)));
  const joinsUris = headerMatches(headers[kinds.indexOf(URL_FIELD)] ?? "", "loginuri");
  const isRoboForm = kinds.includes(TRAILING_FIELDS_COLUMN);
  // Rows may be longer than the header.
  const allowsExtraCells = isRoboForm || table.headerIndex < 0;
  const result: Omit<ParsedExport, "product"> = { items: [], skipped: [], skippedParts: omittedParts(table, kinds) };

  // A wrong cell count means that an unquoted separator or line break split a value, possibly the password.
  const rowProblem = (cells: string[]): string =>
    !allowsExtraCells && cells.slice(headers.length).some(Boolean)
      ? "The line has more cells than the header row"
      : cells.length <= kinds.indexOf(PASSWORD_FIELD)
        ? "The line ends before the password column"
        : "";

  const addRow = ({ line, cells: rawCells }: CsvRow): void => {
    const cells = table.escaped ? rawCells.map(decodeHtmlEntities) : rawCells;
    const cell = (kind: string): string => cells[kinds.indexOf(kind)] ?? "";
    const address = cell(URL_FIELD) === "http://sn" ? "" : cell(URL_FIELD); // LastPass's placeholder for secure notes
    const addresses = joinsUris ? address.split(URI_SEPARATOR) : [address];
    const name = cell(NAME_COLUMN).trim() || hostnameOf(addresses[0] ?? "") || `line ${line}`;
    const reason = rowProblem(cells);
    if (reason) {
      result.skipped.push({ name: `${name} (line ${line})`, reason });
      return;
    }
    const folders = cell(FOLDER_COLUMN).split(/[/\\]/);
    const deleted = isKeePassXc && RECYCLE_BIN_NAME.test(folders[1] ?? "");
    if (deleted || containsReference(cell(PASSWORD_FIELD))) {
      result.skipped.push({ name, reason: deleted ? REASON_DELETED : REASON_UNRESOLVED_REFERENCE });
      return;
    }
    const standard = [
      [USERNAME_FIELD, cell(USERNAME_FIELD)],
      [PASSWORD_FIELD, cell(PASSWORD_FIELD)],
      ...addresses.map((url) => [URL_FIELD, url] as const),
      [TOTP_FIELD, cell(TOTP_FIELD)],
      [NOTES_FIELD, cell(NOTES_FIELD)],
    ] as const;
    const extra = kinds.flatMap((kind, index) => extraFields(kind, headers[index] ?? "", cells, index));
    result.items.push({
      folders: isKeePassXc ? folders.slice(1) : folders,
      name,
      values: collectValues(
        [...standard, ...extra].filter(([, value]) => !isRoboForm || value !== ROBOFORM_EMPTY_VALUE),
      ),
    });
  };
  table.rows.slice(table.headerIndex + 1).forEach(addRow);
  return result;
}
