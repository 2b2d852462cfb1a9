// TOTP (RFC 6238). Uses a library for HMAC because Web Crypto is only available in secure contexts.

import { hmac } from "@noble/hashes/hmac.js";
import { sha1 } from "@noble/hashes/legacy.js";
import { sha256, sha512 } from "@noble/hashes/sha2.js";

const HASHES = { SHA1: sha1, SHA256: sha256, SHA512: sha512 };
const BASE32_ALPHABET = "ABCDEFGHIJKLMNOPQRSTUVWXYZ234567";

export interface TotpConfig {
  key: Uint8Array;
  hash: keyof typeof HASHES;
  digits: number;
  /** In seconds. */
  period: number;
}

/** Decode base32, ignoring case, whitespace, hyphens and padding. Returns null if it is invalid. */
function fromBase32(text: string): Uint8Array | null {
  const letters = text.toUpperCase().replace(/[\s-]|=+$/g, "");
  if (!letters || /[^A-Z2-7]/.test(letters)) return null;
  const bits = Array.from(letters, (chunk) => BASE32_ALPHABET.indexOf(chunk).toString(2).padStart(5, "0")).join("");
  return Uint8Array.from(bits.match(/.{8}/g) ?? [], (chunk) => parseInt(chunk, 2));
}

/** Parse an otpauth:// URI or a base32 key. Returns null if it is invalid. */
export function parseTotp(value: string): TotpConfig | null {
  const [, query] = /^otpauth:\/\/totp\/[^?]*\?(.*)$/i.exec(value.trim()) ?? [];
  const settings = new URLSearchParams(query?.replaceAll("&amp;", "&") ?? { secret: value });
  if (settings.get("encoder")) return null; // such as Steam's, whose codes are not numeric
  const key = fromBase32(settings.get("secret") ?? "");
  const hash = (settings.get("algorithm") ?? "SHA1").toUpperCase().replace("-", "");
  const digits = Number(settings.get("digits") ?? 6);
  const period = Number(settings.get("period") ?? 30);
  if (!key?.length || !Object.hasOwn(HASHES, hash) || !(digits >= 6 && digits <= 8) || !(period >= 1)) return null;
  return { key, hash: hash as TotpConfig["hash"], digits, period };
}

/** Compute the code that is valid at the given time. */
export function generateTotpCode({ key, hash, digits, period }: TotpConfig, unixSeconds: number): string {
  const counter = new DataView(new ArrayBuffer(8));
  counter.setBigUint64(0, BigInt(Math.floor(unixSeconds / period)));
  const mac = hmac(HASHES[hash], key, new Uint8Array(counter.buffer));
  const offset = (mac.at(-1) ?? 0) & 15;
  const truncated = new DataView(mac.buffer, mac.byteOffset).getUint32(offset) & 0x7fffffff;
  return String(truncated % 10 ** digits).padStart(digits, "0");
}
