import { LogOut, MonitorSmartphone } from "lucide-preact";
import type { JSX } from "preact";
import { type Data, get, nullOnStatus, save } from "../api";
import { Badge } from "../components/badge";
import { Button } from "../components/button";
import { Card } from "../components/card";
import { ListItem } from "../components/list-item";
import { QueryResult } from "../components/query-result";
import { SearchableList } from "../components/searchable-list";
import { useQuery } from "../components/use-query";
import { showErrorToast } from "../components/toast";
import { formatDuration, formatTimeAgo, secondsUntil } from "../format";
import { verbatim } from "../translation";

export const OWN_SESSIONS_PATH = "identity/self/sessions";

interface Session {
  accessor: string;
  /** The address of a protected application, if this is a login to one. */
  application?: string;
  /** Such as "Firefox on Android". Empty for other clients. */
  browser: string;
  current: boolean;
  issue_time: string;
  expire_time: string | null;
}

const deviceName = ({ browser, application }: Session): string =>
  (browser || "Unknown device") + (application ? `, at ${verbatim(new URL(application).host)}` : "");

function describeTimes({ issue_time, expire_time }: Session): string {
  const expiry = expire_time ? `expires in ${formatDuration(secondsUntil(expire_time))}` : "does not expire";
  return `Logged in ${formatTimeAgo(issue_time)}, ${expiry}`;
}

interface Props {
  /** The API path of the sessions. */
  path: string;
}

/** Lists a user's active sessions, with buttons to revoke them. Renders nothing if the token may not read them. */
export function SessionsCard({ path }: Props): JSX.Element | null {
  const query = useQuery(
    // The status is 400 for a token without an entity.
    () => nullOnStatus(get<{ sessions: Session[]; total: number; webhooks?: string[] }>(path), 400, 403),
    [path],
  );
  if (query.value === null) return null;
  const revoke = (selector: Data): void => void save(`${path}/revoke`, selector).catch(showErrorToast);
  const sessions = query.value?.sessions ?? [];
  const webhooks = query.value?.webhooks ?? [];
  const otherCount = sessions.filter(({ current }) => !current).length;
  return (
    <Card
      title="Sessions"
      actions={
        // Also without other sessions: applications can hold refresh tokens from sessions that have expired.
        query.value ? (
          <Button
            label={otherCount < sessions.length ? "Log out other sessions" : "Log out all sessions"}
            icon={LogOut}
            onClick={() => revoke({ all: true })}
          />
        ) : null
      }
    >
      <QueryResult query={query}>
        {(response) =>
          response?.total ? (
            <>
              {response.total > sessions.length ? (
                <p class="quiet">
                  Only the newest {sessions.length} of {response.total} sessions are listed.
                </p>
              ) : null}
              <SearchableList
                items={sessions}
                label="Search sessions"
                textOf={(each) => `${deviceName(each)} ${describeTimes(each)}`}
              >
                {(matches) => (
                  <ul class="list wrapped">
                    {matches.map((each) => (
                      <ListItem
                        key={each.accessor}
                        icon={MonitorSmartphone}
                        isTranslatable
                        name={deviceName(each)}
                        subtitle={describeTimes(each)}
                      >
                        {each.current ? (
                          <Badge kind="good">this device</Badge>
                        ) : (
                          <Button label="Revoke session" onClick={() => revoke({ accessor: each.accessor })} />
                        )}
                      </ListItem>
                    ))}
                  </ul>
                )}
              </SearchableList>
            </>
          ) : (
            <p class="quiet">No active sessions.</p>
          )
        }
      </QueryResult>
      {webhooks.length ? <p>These webhooks continue without a session: {verbatim(webhooks.join(", "))}.</p> : null}
    </Card>
  );
}
