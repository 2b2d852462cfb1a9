import type { JSX } from "preact";
import { useState } from "preact/hooks";
import type { Data } from "../api";
import { Table } from "../components/table";
import { verbatim } from "../translation";
import { diffSecrets } from "./diff";

interface Props {
  title: string;
  /** The column headers for `before` and `after`. */
  headers: [string, string];
  before: Data;
  after: Data;
}

/** Renders a key-by-key comparison of two versions of a secret, with values masked until revealed. */
export function DiffTable({ title, headers, before, after }: Props): JSX.Element {
  const [visible, setVisible] = useState(false);
  const differences = diffSecrets(before, after);
  const mask = (text: string): string => (visible ? text : "••••••••");
  return (
    <section class="differences">
      <h2>{title}</h2>
      <p>
        <button type="button" aria-pressed={visible} onClick={() => setVisible(!visible)}>
          {visible ? "Hide values" : "Show values"}
        </button>
      </p>
      {differences.some((difference) => difference.kind !== "same") ? null : <p>No differences.</p>}
      <Table
        headers={["Name", "Difference", ...headers]}
        emptyText="Both are empty."
        rowClasses={differences.map((difference) => difference.kind)}
        rows={differences.map(({ key, kind, before, after }) => [
          <strong>{verbatim(key)}</strong>,
          kind,
          kind === "added" ? null : <code>{mask(before)}</code>,
          kind === "removed" ? null : <code>{mask(after)}</code>,
        ])}
      />
    </section>
  );
}
