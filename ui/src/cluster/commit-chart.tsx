import type { JSX } from "preact";
import { breakDownLatency, type CommitTrace, LATENCY_PARTS, type LatencyPart } from "./commit-latency";
import "./chart.css";

const formatMs = (seconds: number): string => `${(seconds * 1000).toFixed(seconds < 0.001 ? 2 : 1)} ms`;

/** Renders a stacked bar chart of recent commit latencies, clipped at the 95th percentile. */
export function CommitLatencyChart({ commits }: { commits: CommitTrace[] }): JSX.Element {
  if (!commits.length) return <p class="quiet">There are no commits yet.</p>;
  const breakdowns = commits.map(breakDownLatency);
  const mean = (part: LatencyPart): number =>
    breakdowns.reduce((sum, sample) => sum + sample[part], 0) / breakdowns.length;
  const means = LATENCY_PARTS.map(([part, name]) => ({ part, name, time: mean(part) })).filter((sample) => sample.time);
  const total = means.reduce((sum, sample) => sum + sample.time, 0);
  const slowest = means.reduce((a, b) => (b.time > a.time ? b : a));
  const totals = commits.map((trace) => trace.total).sort((a, b) => a - b);
  const p95 = totals[Math.floor(totals.length * 0.95)] ?? 0;
  const clippedCount = totals.filter((sample) => sample > p95).length;
  return (
    <section>
      <h2>Latency of the last {commits.length} commits</h2>
      <p>
        The average commit took {formatMs(total)}. The slowest part was {slowest.name}, at {formatMs(slowest.time)}.
      </p>
      <ul class="legend">
        {means.map(({ part, name, time }) => (
          <li key={part}>
            <svg viewBox="0 0 1 1" aria-hidden="true">
              <rect class={part} width="1" height="1" />
            </svg>{" "}
            {name}: {formatMs(time)}
          </li>
        ))}
      </ul>
      <p class="axis">
        <span>{formatMs(p95)}</span>
        {clippedCount ? (
          <span>
            {clippedCount === 1 ? "1 commit" : `${clippedCount} commits`} took longer, up to{" "}
            {formatMs(totals.at(-1) ?? 0)}
          </span>
        ) : null}
      </p>
      <svg
        viewBox={`0 0 ${breakdowns.length} 100`}
        preserveAspectRatio="none"
        class="chart"
        role="img"
        aria-label={`Latency of each commit. 95% took less than ${formatMs(p95)}.`}
      >
        {breakdowns.map((times, index) => {
          let top = 100;
          return LATENCY_PARTS.map(([part]) => {
            const height = (times[part] / p95) * 100;
            top -= height;
            return <rect key={`${index} ${part}`} class={part} x={index + 0.1} y={top} width="0.8" height={height} />;
          });
        })}
      </svg>
      <p class="axis">
        <span>older</span>
        <span>newer</span>
      </p>
    </section>
  );
}
