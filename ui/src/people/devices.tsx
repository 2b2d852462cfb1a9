import { LogOut, MonitorSmartphone } from "lucide-preact";
import type { JSX } from "preact";
import { type Data, get, orNothing, post } from "../api";
import { Badge } from "../parts/badge";
import { Button } from "../parts/button";
import { Card } from "../parts/card";
import { First, MOST_ROWS } from "../parts/first";
import { Item } from "../parts/item";
import { Loaded, useLoaded } from "../parts/loaded";
import { sayFailure } from "../parts/toast";
import { ago, duration, until } from "../parts/words";

export const OWN_SESSIONS = "identity/self/sessions";

interface Session {
  accessor: string;
  /** Such as "Firefox on Android". Empty for other clients. */
  browser: string;
  current: boolean;
  issue_time: string;
  expire_time: string | null;
}

interface Props {
  /** The API path of the sessions. */
  path: string;
  /** Changes when there may be fewer. */
  round?: number;
}

/** Where somebody is logged in, if the token may see that. */
export function Devices({ path, round }: Props): JSX.Element | null {
  const found = useLoaded(() => orNothing(get<{ sessions: Session[]; total: number }>(path)), [path, round]);
  if (found.value === null) return null;
  const revoke = (which: Data): void => void post(`${path}/revoke`, which).then(found.reload, sayFailure);
  const sessions = found.value?.sessions ?? [];
  const others = sessions.filter(({ current }) => !current).length;
  return (
    <Card
      title="Devices"
      actions={
        others > 1 ? (
          <Button
            label={others < sessions.length ? "Log out everywhere else" : "Log out everywhere"}
            icon={LogOut}
            onClick={() => revoke({ all: true })}
          />
        ) : null
      }
    >
      <Loaded of={found}>
        {(known) =>
          known?.total ? (
            <>
              <First of={known.total} />
              <ul class="list">
                {sessions.slice(0, MOST_ROWS).map(({ accessor, browser, current, issue_time, expire_time }) => (
                  <Item
                    key={accessor}
                    icon={MonitorSmartphone}
                    name={browser || "Another device"}
                    facts={`Logged in ${ago(issue_time)}, ${expire_time ? `expires in ${duration(until(expire_time))}` : "does not expire"}`}
                  >
                    {current ? (
                      <Badge kind="good">here</Badge>
                    ) : (
                      <Button label="Log out there" onClick={() => revoke({ accessor })} />
                    )}
                  </Item>
                ))}
              </ul>
            </>
          ) : (
            <p class="quiet">Not logged in anywhere.</p>
          )
        }
      </Loaded>
    </Card>
  );
}
