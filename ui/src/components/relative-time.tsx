import type { JSX } from "preact";
import { formatDateTime, formatRelativeTime, secondsUntilDate } from "../format";

const WARNING_THRESHOLD_SECONDS = 7 * 86_400;

/** Renders a time as "in 3 days" or "3 days ago". `warn` highlights it if it is near or past. */
export function RelativeTime({ time, warn = false }: { time: string; warn?: boolean }): JSX.Element {
  const secondsLeft = secondsUntilDate(time);
  const level = !warn || secondsLeft > WARNING_THRESHOLD_SECONDS ? "" : secondsLeft >= 0 ? "soon" : "bad";
  return (
    <time dateTime={time} title={formatDateTime(time)} class={level}>
      {formatRelativeTime(time)}
    </time>
  );
}
