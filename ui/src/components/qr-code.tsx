import type { JSX } from "preact";
import { encode } from "uqr";
import "./qr-code.css";

/** Renders `text` as a QR code. `label` is its accessible name. */
export function QrCode({ text, label }: { text: string; label: string }): JSX.Element {
  const { data, size } = encode(text, { border: 4 });
  const darkModules = data.flatMap((row, y) => row.map((isDark, x) => (isDark ? `M${x} ${y}h1v1h-1z` : "")));
  return (
    <svg class="qr-code" role="img" aria-label={label} viewBox={`0 0 ${size} ${size}`} shape-rendering="crispEdges">
      <path d={darkModules.join("")} />
    </svg>
  );
}
