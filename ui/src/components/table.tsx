import type { ComponentChildren, JSX } from "preact";
import { unmarked } from "../translation";

interface Props {
  headers: string[];
  rows: ComponentChildren[][];
  /** Shown instead of the table if there are no rows. */
  emptyText: string;
  /** A CSS class for each row. */
  rowClasses?: string[];
}

/** Renders a table. The ARIA roles are explicit because on narrow screens CSS turns each row into a labelled list. */
export function Table({ headers, rows, emptyText, rowClasses = [] }: Props): JSX.Element {
  if (!rows.length) return <p class="quiet">{emptyText}</p>;
  return (
    <table role="table">
      <thead role="rowgroup">
        <tr role="row">
          {headers.map((header) => (
            <th key={header} role="columnheader" scope="col">
              {header}
            </th>
          ))}
        </tr>
      </thead>
      <tbody role="rowgroup">
        {rows.map((row, rowIndex) => (
          <tr key={rowIndex} role="row" class={rowClasses[rowIndex]}>
            {row.map((cell, index) => (
              <td key={index} role="cell" data-label={unmarked(headers[index] ?? "")}>
                <div>{cell}</div>
              </td>
            ))}
          </tr>
        ))}
      </tbody>
    </table>
  );
}
