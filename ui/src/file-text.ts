// Turns the bytes of a file into text.

export const NOT_TEXT_MESSAGE = "This file is not UTF-8 text. Save it again as UTF-8.";

/**
 * Decode UTF-8, or UTF-16 with a byte order mark, which Excel and PowerShell write. The mark is removed.
 * Returns null for anything else, because a guess could alter a password.
 */
export function decodeFileText(bytes: Uint8Array): string | null {
  // TextDecoder does not choose by the mark. UTF-8 never contains these two bytes.
  const encoding = bytes[0] === 0xff ? "utf-16le" : bytes[0] === 0xfe ? "utf-16be" : "utf-8";
  try {
    const text = new TextDecoder(encoding, { fatal: true }).decode(bytes);
    return text.slice(0, 2).includes("\0") ? null : text; // UTF-16 without a mark can be valid UTF-8.
  } catch {
    return null;
  }
}
