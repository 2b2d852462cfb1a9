// Detects an export's format from its content and calls the matching parser.

import { decodeFileText, NOT_TEXT_MESSAGE } from "../file-text";
import { parseArchive } from "./archive";
import { type DotenvFile, parseDotenvFile } from "./dotenv";
import { ImportError, type ParsedExport } from "./item";
import { parseJsonExport } from "./json";
import { parseKeePassXml } from "./keepass";
import { type CsvTable, parseTable } from "./table";

export type ParsedFile = ParsedExport | CsvTable | DotenvFile;

const startsWithBytes = (bytes: Uint8Array, ...magic: number[]): boolean =>
  magic.every((byte, index) => bytes[index] === byte);

/** Patterns of unsupported text formats, with advice for the user. */
const UNSUPPORTED_FORMATS: [RegExp, string][] = [
  [
    /^-----BEGIN PGP MESSAGE/,
    "This file is encrypted. If it comes from Proton Pass, export again in JSON or CSV format.",
  ],
  [
    /^\*{3}[0-9a-f-]{36}\*{3}$/m,
    "The old 1Password format (1PIF) is not supported. In 1Password, choose File, Export, and then 1PUX or CSV.",
  ],
  [
    /^(Website name|Application): .*$[^]*^Login: /m,
    "Kaspersky Password Manager text exports are not supported. Export a CSV file instead.",
  ],
];

/** Choose a parser by magic bytes or leading text. Throws ImportError with advice for known unsupported formats. */
function detectAndParse(bytes: Uint8Array, fileName: string): ParsedFile {
  if (startsWithBytes(bytes, 0x50, 0x4b, 0x03, 0x04)) return parseArchive(bytes);
  if (startsWithBytes(bytes, 0x03, 0xd9, 0xa2, 0x9a)) {
    throw new ImportError(
      "This is an encrypted database. Open it in KeePass, and choose File, Export, KeePass XML (2.x). " +
        "In KeePassXC, choose Database, Export, XML file.",
    );
  }
  if (startsWithBytes(bytes, 0xd0, 0xcf, 0x11, 0xe0)) {
    throw new ImportError("This file is a spreadsheet. Save it as a UTF-8 CSV file and import that file.");
  }
  if (startsWithBytes(bytes, ...new TextEncoder().encode("SQLite format 3"))) {
    throw new ImportError(
      "This file is a database, not an export. Open it in your password manager and export a CSV file.",
    );
  }
  const text = decodeFileText(bytes);
  if (text === null) throw new ImportError(NOT_TEXT_MESSAGE);
  const trimmed = text.trimStart();
  const advice = UNSUPPORTED_FORMATS.find(([pattern]) => pattern.test(trimmed))?.[1];
  if (advice) throw new ImportError(advice);
  if (trimmed.startsWith("<")) return parseKeePassXml(trimmed);
  const uncommented = trimmed.replace(/^(?:(?:#|\/\/).*[\r\n]\s*)+/, "");
  if (/^(\{|\[\s*\{)/.test(uncommented)) return parseJsonExport(uncommented, fileName);
  const dotenv = parseDotenvFile(text, fileName);
  if (dotenv) return dotenv;
  return parseTable(text); // untrimmed: a leading tab is an empty first cell
}

/** Parse a file into items, variables, or a table whose columns still need mapping. Throws ImportError. */
export function parseExportFile(bytes: Uint8Array, fileName = ""): ParsedFile {
  try {
    return detectAndParse(bytes, fileName);
  } catch (error) {
    if (error instanceof ImportError) throw error;
    throw new ImportError("This file is damaged or incomplete. Export it again.");
  }
}
