import { Ticket, Trash2 } from "lucide-preact";
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { ApiError, get, hasStatus, listKeys, nullIfDenied, post } from "../api";
import { fetchCapabilities } from "../capabilities";
import { Badge } from "../components/badge";
import { Button } from "../components/button";
import { ConfirmButton } from "../components/confirm-button";
import { ListItem } from "../components/list-item";
import { QueryResult } from "../components/query-result";
import { RelativeTime } from "../components/relative-time";
import { SearchableList } from "../components/searchable-list";
import { MAX_ROWS } from "../components/truncation-notice";
import { useQuery } from "../components/use-query";
import { verbatim } from "../translation";
import { formatPolicies, type Token } from "./token";

const REVOKE_ACCESSOR_PATH = "auth/token/revoke-accessor";

interface Row {
  accessor: string;
  /** Missing if the user may not look it up. */
  token?: Token;
}

/** Look up a token. Returns no row if it has expired or was revoked since it was listed. */
async function lookUp(accessor: string): Promise<Row[]> {
  try {
    return [{ accessor, token: await post<Token>("auth/token/lookup-accessor", { accessor }) }];
  } catch (error) {
    if (error instanceof ApiError && /invalid accessor|bad token/.test(error.message)) return [];
    if (hasStatus(error, 403)) return [{ accessor }];
    throw error;
  }
}

/** List the tokens by name, with the user's own first. Each needs a request, so only `limit` of them are looked up. */
async function listTokens(limit: number): Promise<{ rows: Row[]; ownAccessor?: string; omitted: number }> {
  const [accessors, own] = await Promise.all([
    listKeys("auth/token/accessors"),
    nullIfDenied(get<Token>("auth/token/lookup-self")),
  ]);
  const others = accessors.filter((accessor) => accessor !== own?.accessor);
  const rows: Row[] = [];
  // Browsers fail requests if thousands are pending.
  for (let start = 0; start < Math.min(limit, others.length); start += MAX_ROWS) {
    rows.push(...(await Promise.all(others.slice(start, start + MAX_ROWS).map(lookUp))).flat());
  }
  rows.sort((a, b) => nameOf(a).localeCompare(nameOf(b)));
  if (own && others.length < accessors.length) rows.unshift({ accessor: own.accessor, token: own });
  return { rows, ownAccessor: own?.accessor, omitted: Math.max(0, others.length - limit) };
}

const nameOf = ({ accessor, token }: Row): string => token?.display_name || accessor;

const describe = ({ accessor, token }: Row): string =>
  token
    ? `Policies: ${formatPolicies(token)}. Accessor: ${verbatim(accessor)}`
    : "You do not have permission to look up this token.";

/** Lists the tokens, with buttons to revoke them. */
export function TokenList(): JSX.Element {
  const [limit, setLimit] = useState(MAX_ROWS);
  const query = useQuery(() => listTokens(limit), [limit]);
  const may = useQuery(() => fetchCapabilities(REVOKE_ACCESSOR_PATH), []).value;
  const renderRow = (row: Row): JSX.Element => {
    const { accessor, token } = row;
    const isOwn = accessor === query.value?.ownAccessor;
    return (
      <ListItem key={accessor} icon={Ticket} name={nameOf(row)} subtitle={describe(row)}>
        {isOwn ? <Badge kind="good">your token</Badge> : null}
        {token ? (
          <Badge>{token.expire_time ? <RelativeTime time={token.expire_time} /> : "never expires"}</Badge>
        ) : null}
        {may?.(REVOKE_ACCESSOR_PATH, "update") ? (
          <ConfirmButton
            label="Revoke"
            icon={Trash2}
            question={`Revoke the token of ${verbatim(nameOf(row))}, including its child tokens and leases?${isOwn ? " This is the token that you are using, so you will be logged out." : ""}`}
            action={() => post(REVOKE_ACCESSOR_PATH, { accessor })}
          />
        ) : null}
      </ListItem>
    );
  };
  return (
    <section>
      <h2>All tokens</h2>
      <QueryResult query={query}>
        {({ rows, omitted }) => (
          <>
            {omitted ? (
              <p>
                The list and its search cover {rows.length} of {rows.length + omitted} tokens.{" "}
                <Button label="Load all tokens" onClick={() => setLimit(Infinity)} />
              </p>
            ) : null}
            <SearchableList items={rows} label="Search tokens" textOf={(row) => `${nameOf(row)} ${describe(row)}`}>
              {(matches) => <ul class="list wrapped">{matches.map(renderRow)}</ul>}
            </SearchableList>
          </>
        )}
      </QueryResult>
    </section>
  );
}
