// Decodes files in the encodings that spreadsheets and password managers write.

import { ImportError } from "./item";

const BYTE_ORDER_MARKS: [string, number[]][] = [
  ["utf-8", [0xef, 0xbb, 0xbf]],
  ["utf-16le", [0xff, 0xfe]],
  ["utf-16be", [0xfe, 0xff]],
];

/** Detect UTF-8 or UTF-16 from the byte order mark or, without one, from a leading zero byte. */
function detectEncoding(bytes: Uint8Array): string {
  const marked = BYTE_ORDER_MARKS.find(([, mark]) => mark.every((byte, index) => bytes[index] === byte));
  if (marked) return marked[0];
  // Every export starts with an ASCII character, which in UTF-16 has a zero byte.
  return bytes[0] === 0 ? "utf-16be" : bytes[1] === 0 ? "utf-16le" : "utf-8";
}

export interface DecodedText {
  /** Without its byte order mark. */
  text: string;
  /** Whether the file was not Unicode and was decoded as Windows-1252. */
  encodingGuessed: boolean;
}

/** Decode UTF-8 or UTF-16, falling back to Windows-1252. Throws ImportError for damaged or mixed encodings. */
export function decodeText(bytes: Uint8Array): DecodedText {
  const encoding = detectEncoding(bytes);
  try {
    return { text: new TextDecoder(encoding, { fatal: true }).decode(bytes), encodingGuessed: false };
  } catch {
    const lenient = new TextDecoder(encoding, { ignoreBOM: true }).decode(bytes);
    if (encoding !== "utf-8" || /[^\0-\x7f\ufffd]/.test(lenient)) {
      throw new ImportError(
        "This file contains invalid characters, which could corrupt passwords. Export it again as UTF-8.",
      );
    }
    return { text: new TextDecoder("windows-1252").decode(bytes), encodingGuessed: true };
  }
}
