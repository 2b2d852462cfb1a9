// TTLs as the API accepts them, for fields that edit one.

const SECONDS_PER_UNIT = [
  ["d", 86_400],
  ["h", 3600],
  ["m", 60],
  ["s", 1],
] as const;

/** Format seconds as an exact TTL string, such as 90d. Returns "" for 0. */
export function formatTtl(seconds: number): string {
  const [unit, size] = SECONDS_PER_UNIT.find(([, size]) => seconds % size === 0) ?? ["s", 1];
  return seconds ? `${seconds / size}${unit}` : "";
}

/** Convert a TTL such as 90d, 1h30m or 3600 to seconds. Returns NaN for any other form, which the server may accept. */
export function parseTtl(text: string): number {
  const ttl = text.trim();
  if (!/^([\d.]+[dhms])+$/.test(ttl)) return Number(ttl);
  const sizes: Record<string, number> = Object.fromEntries(SECONDS_PER_UNIT);
  const parts = [...ttl.matchAll(/([\d.]+)([dhms])/g)];
  return parts.reduce((sum, [, count, unit = ""]) => sum + Number(count) * (sizes[unit] ?? NaN), 0);
}
