import { Ticket, Trash2 } from "lucide-preact";
import type { JSX } from "preact";
import { listKeys, post } from "../api";
import { fetchCapabilities } from "../capabilities";
import { Badge } from "../components/badge";
import { ConfirmButton } from "../components/confirm-button";
import { ListItem } from "../components/list-item";
import { QueryResult } from "../components/query-result";
import { useQuery } from "../components/use-query";
import { RelativeTime } from "../components/relative-time";
import { MAX_ROWS, TruncationNotice } from "../components/truncation-notice";
import { verbatim } from "../translation";
import { formatPolicies, type Token } from "./token";

const REVOKE_ACCESSOR_PATH = "auth/token/revoke-accessor";

/** Lists the first MAX_ROWS tokens, with buttons to revoke them. Change `reloadCount` to reload. */
export function TokenList({ reloadCount }: { reloadCount: number }): JSX.Element {
  const query = useQuery(async () => {
    const accessors = await listKeys("auth/token/accessors");
    const lookUpAccessor = (accessor: string): Promise<Token | null> =>
      post<Token>("auth/token/lookup-accessor", { accessor }).catch(() => null);
    const tokens = await Promise.all(accessors.slice(0, MAX_ROWS).map(lookUpAccessor));
    return {
      count: accessors.length,
      tokens: tokens.filter((token) => token !== null),
      mayRevoke: (await fetchCapabilities(REVOKE_ACCESSOR_PATH))(REVOKE_ACCESSOR_PATH, "update"),
    };
  }, [reloadCount]);
  const revoke = async (accessor: string): Promise<void> => {
    await post(REVOKE_ACCESSOR_PATH, { accessor });
    query.reload();
  };
  return (
    <section>
      <h2>All tokens</h2>
      <QueryResult query={query}>
        {({ count, tokens, mayRevoke }) => (
          <>
            <TruncationNotice total={count} />
            <ul class="list">
              {tokens.map((token) => (
                <ListItem
                  key={token.accessor}
                  icon={Ticket}
                  name={token.display_name}
                  subtitle={`Policies: ${formatPolicies(token)}. Accessor: ${verbatim(token.accessor)}`}
                >
                  <Badge>{token.expire_time ? <RelativeTime time={token.expire_time} /> : "never expires"}</Badge>
                  {mayRevoke ? (
                    <ConfirmButton
                      label="Revoke"
                      icon={Trash2}
                      question={`Revoke the token of ${verbatim(token.display_name)}, including its child tokens and leases?`}
                      action={() => revoke(token.accessor)}
                    />
                  ) : null}
                </ListItem>
              ))}
            </ul>
          </>
        )}
      </QueryResult>
    </section>
  );
}
