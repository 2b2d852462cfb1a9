import { Ticket } from "lucide-preact";
import type { JSX } from "preact";
import { get, nullIfDenied } from "../api";
import { Badge } from "../components/badge";
import { Card } from "../components/card";
import { ListItem } from "../components/list-item";
import { QueryResult } from "../components/query-result";
import { useQuery } from "../components/use-query";
import { formatDateTime, formatDuration, secondsUntil } from "../format";
import { routeHref } from "../router";
import { session } from "../session";

const WEEK_SECONDS = 7 * 86_400;

/** Return when the session's token expires, if it was pasted and that is within a week. Login tokens are renewed. */
async function fetchNearExpiry(): Promise<string> {
  const token = session.hasPastedToken
    ? await nullIfDenied(get<{ expire_time: string | null }>("auth/token/lookup-self"))
    : null;
  return token?.expire_time && secondsUntil(token.expire_time) < WEEK_SECONDS ? token.expire_time : "";
}

/** Warns that the session's token expires soon. Expiring secrets and certificates are problems of the server. */
export function ExpiringTokenCard(): JSX.Element | null {
  const query = useQuery(fetchNearExpiry, []);
  if (!query.error && !query.value) return null;
  return (
    <Card title="Expiring soon">
      <QueryResult query={query}>
        {(expiresAt) => (
          <ul class="list">
            <ListItem
              icon={Ticket}
              name="Your token"
              isTranslatable
              subtitle={`You will need to log in again, ${formatDateTime(expiresAt)}`}
              href={routeHref("account")}
            >
              <Badge kind="soon">{formatDuration(Math.max(secondsUntil(expiresAt), 0))}</Badge>
            </ListItem>
          </ul>
        )}
      </QueryResult>
    </Card>
  );
}
