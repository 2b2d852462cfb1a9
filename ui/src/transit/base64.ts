// Conversion between text and the base64 that the transit engine uses.

export const toBase64 = (text: string): string =>
  btoa(Array.from(new TextEncoder().encode(text), (byte) => String.fromCharCode(byte)).join(""));

/** Decode base64 to text. Throws if the bytes are not valid UTF-8. */
export function fromBase64(text: string): string {
  const bytes = Uint8Array.from(atob(text), (char) => char.charCodeAt(0));
  try {
    return new TextDecoder("utf-8", { fatal: true }).decode(bytes);
  } catch {
    throw new Error("The decrypted data is not text. Use the CLI to decrypt it.");
  }
}
