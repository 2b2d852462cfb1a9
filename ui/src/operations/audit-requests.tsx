import { Eye, List, type LucideIcon, Pencil, Trash2 } from "lucide-preact";
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { get } from "../api";
import { Badge } from "../components/badge";
import { Button } from "../components/button";
import { Card } from "../components/card";
import { Field } from "../components/field";
import { ListItem } from "../components/list-item";
import { QueryResult } from "../components/query-result";
import { useQuery } from "../components/use-query";
import { Select } from "../components/select";
import { formatTimeAgo } from "../format";
import { verbatim } from "../translation";
import { AUDIT_REQUESTS_PATH } from "./paths";

const FILTERS = [
  ["reads", "Secret reads"],
  ["logins", "Logins"],
  ["refusals", "Denied requests"],
  ["all", "All requests"],
] as const;

const INITIAL_LIMIT = 50;
const MAX_LIMIT = 1000;

interface AuditEntry {
  time: string;
  identity: string;
  address: string;
  operation: string;
  path: string;
  refused: boolean;
}

const OPERATION_ICONS: Record<string, LucideIcon> = { read: Eye, list: List, scan: List, delete: Trash2 };

/** Lists the latest requests in the audit log, filtered by kind and path. */
export function AuditRequestsCard(): JSX.Element {
  const [kind, setKind] = useState("reads");
  const [path, setPath] = useState("");
  const [limit, setLimit] = useState(INITIAL_LIMIT);
  const query = useQuery(async () => {
    const query = new URLSearchParams({ kind, path, limit: String(limit) });
    return (await get<{ requests: AuditEntry[] }>(`${AUDIT_REQUESTS_PATH}?${query}`)).requests;
  }, [kind, path, limit]);
  return (
    <Card title="Recent requests">
      <div class="sides">
        <Select label="Show" value={kind} options={FILTERS} onValueChange={setKind} />
        <Field
          label="Path"
          type="search"
          placeholder="secret/shop/"
          onValueChange={() => {}}
          onChange={(event) => setPath(event.currentTarget.value)}
          hint="Press Enter to search. End the path with a slash to include everything under it."
        />
      </div>
      <QueryResult query={query}>
        {(requests) =>
          requests.length ? (
            <>
              <ul class="list">
                {requests.map((entry, index) => (
                  <ListItem
                    key={index}
                    icon={OPERATION_ICONS[entry.operation] ?? Pencil}
                    name={entry.path}
                    subtitle={`${verbatim(entry.identity) || "Unknown caller"}, ${entry.operation}, ${formatTimeAgo(entry.time)}, from ${entry.address}`}
                  >
                    {entry.refused ? <Badge kind="bad">denied</Badge> : null}
                  </ListItem>
                ))}
              </ul>
              {requests.length === limit && limit < MAX_LIMIT ? (
                <p>
                  <Button label="Show more" onClick={() => setLimit(Math.min(4 * limit, MAX_LIMIT))} />
                </p>
              ) : null}
              {requests.length === MAX_LIMIT ? (
                <p class="quiet">These are the latest {MAX_LIMIT} requests. Enter a path to find older ones.</p>
              ) : null}
            </>
          ) : (
            <p class="quiet">No matching requests.</p>
          )
        }
      </QueryResult>
    </Card>
  );
}
