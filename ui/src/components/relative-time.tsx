import type { JSX } from "preact";
import { formatDateTime, formatDuration, secondsUntil } from "../format";

const WARNING_THRESHOLD_SECONDS = 7 * 86_400;

/** Renders a time as "in 3 days" or "3 days ago". `warn` highlights it if it is near or past. */
export function RelativeTime({ time, warn = false }: { time: string; warn?: boolean }): JSX.Element {
  const secondsLeft = secondsUntil(time);
  const level = !warn || secondsLeft > WARNING_THRESHOLD_SECONDS ? "" : secondsLeft > 0 ? "soon" : "bad";
  return (
    <time dateTime={time} title={formatDateTime(time)} class={level}>
      {secondsLeft > 0 ? `in ${formatDuration(secondsLeft)}` : `${formatDuration(-secondsLeft)} ago`}
    </time>
  );
}
