import type { ComponentChildren, JSX } from "preact";
import { useState } from "preact/hooks";
import { Card } from "./card";
import { Form } from "./form";
import { Table } from "./table";
import { MAX_ROWS, TruncationNotice } from "./truncation-notice";
import { useRefreshListener } from "./use-query";
import { WarningList } from "./warning-list";

interface Props {
  title: string;
  submitLabel: string;
  headers: string[];
  emptyText: string;
  warnings?: string[];
  load: () => Promise<ComponentChildren[][]>;
}

/** Renders a card whose table is loaded only when the user clicks a button, for expensive queries. */
export function OnDemandTable({ title, submitLabel, headers, emptyText, warnings = [], load }: Props): JSX.Element {
  const [rows, setRows] = useState<ComponentChildren[][] | null>(null);
  useRefreshListener(() => setRows(null));
  return (
    <Card title={title}>
      {rows ? (
        <>
          <TruncationNotice total={rows.length} />
          <Table headers={headers} emptyText={emptyText} rows={rows.slice(0, MAX_ROWS)} />
        </>
      ) : (
        <Form submitLabel={submitLabel} secondary action={async () => setRows(await load())} />
      )}
      <WarningList warnings={warnings} />
    </Card>
  );
}
