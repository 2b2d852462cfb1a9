// Formatting of times and durations, and parsing of what users type.

const SECONDS_PER_UNIT = [
  ["year", 31_536_000],
  ["day", 86_400],
  ["hour", 3600],
  ["minute", 60],
  ["second", 1],
] as const;

/** Format seconds in the largest unit that fits at least twice, such as "36 hours" or "3 days". */
export function formatDuration(seconds: number): string {
  const [unit, size] = SECONDS_PER_UNIT.find(([, size]) => seconds >= 2 * size) ?? ["second", 1];
  const count = Math.round(seconds / size);
  return `${count} ${unit}${count === 1 ? "" : "s"}`;
}

/** Return the seconds from now until a timestamp, negative if it is in the past. */
export const secondsUntil = (time: string): number => (new Date(time).valueOf() - Date.now()) / 1000;

const isPlainDate = (text: string): boolean => /^[\d-]+$/.test(text);

/**
 * Return the seconds until a timestamp. A plain date is a day of the reader's calendar, so the result is in whole days
 * from today, and 0 for the whole of that day.
 */
export function secondsUntilDate(text: string): number {
  if (!isPlainDate(text)) return secondsUntil(text);
  const now = new Date();
  return (new Date(text).valueOf() - Date.UTC(now.getFullYear(), now.getMonth(), now.getDate())) / 1000;
}

/** Format a timestamp or a plain date as "in 3 days", "today" or "3 hours ago". */
export function formatRelativeTime(text: string): string {
  const seconds = secondsUntilDate(text);
  const nearDay = isPlainDate(text) && ["yesterday", "today", "tomorrow"][seconds / 86_400 + 1];
  return nearDay || (seconds > 0 ? `in ${formatDuration(seconds)}` : `${formatDuration(-seconds)} ago`);
}

/** Return the seconds of a duration in Go's format, such as "1m7.5s" or "12ms". */
export function parseGoDuration(text: string): number {
  const seconds: Record<string, number> = { h: 3600, m: 60, s: 1, ms: 1e-3 };
  const parts = [...text.matchAll(/([\d.]+)([^\d.]+)/g)];
  return parts.reduce((sum, [, count, unit = ""]) => sum + Number(count) * (seconds[unit] ?? 0), 0);
}

/** Format a past timestamp as "just now" or "3 hours ago". */
export const formatTimeAgo = (time: string): string =>
  -secondsUntil(time) < 60 ? "just now" : `${formatDuration(-secondsUntil(time))} ago`;

/** Return a sentence that says who can restore a deleted item and for how long. */
export function describeRetention(retentionSeconds = 0, mayRestore = false, item = "it"): string {
  if (!retentionSeconds) return "This cannot be undone.";
  return `${mayRestore ? "You" : "An administrator"} can restore ${item} within ${formatDuration(retentionSeconds)}.`;
}

/** Format a timestamp in local time, or a plain date without time zone conversion. Returns "" if it is invalid. */
export const formatDateTime = (text: unknown): string => {
  const time = new Date(String(text));
  if (Number.isNaN(time.valueOf())) return "";
  return time.toLocaleString(undefined, {
    dateStyle: "medium",
    ...(isPlainDate(String(text)) ? { timeZone: "UTC" } : { timeStyle: "short" }),
  });
};

/** Replace the timestamps in a message from the server with local times. */
export const withLocalTimes = (message: string): string =>
  message.replace(/\b\d{4}-\d\d-\d\dT[\d:.]+Z/g, formatDateTime);

/** Return text in the form that searches compare: in lowercase and without accents, as `sys/search` does. */
export const searchForm = (text: string): string =>
  text
    .toLowerCase()
    .normalize("NFD")
    .replace(/[\u0300-\u036f]/g, "");

export const searchWords = (text: string): string[] => searchForm(text).split(/\s+/).filter(Boolean);

/** Return the host name of a pasted URL, and any other text without the spaces around it. */
export const parseHostName = (text: string): string =>
  /^\s*https?:\/\/([^\s/:?#@[]+)(?=[/?#\s]|:\d+(?:[/?#\s]|$)|$)/i.exec(text)?.[1] ?? text.trim();

/** Split text into names at commas and whitespace. Names in `knownNames` are kept whole even if they contain spaces. */
export const parseNameList = (text: string, knownNames: string[] = []): string[] =>
  text
    .split(",")
    .map((name) => name.trim())
    .flatMap((name) => (knownNames.includes(name) ? [name] : name.split(/\s+/)))
    .filter(Boolean);

export const pluralize = (count: number, singular: string, plural = `${singular}s`): string =>
  `${count} ${count === 1 ? singular : plural}`;
