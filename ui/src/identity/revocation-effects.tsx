import type { JSX } from "preact";
import { apiRequest } from "../api";
import { QueryResult } from "../components/query-result";
import { useQuery } from "../components/use-query";
import { WarningList } from "../components/warning-list";
import { verbatim } from "../translation";

interface Effects {
  revoked: string[];
  suspended: string[];
  /** Only for an offboarding, and only if the server can tell. */
  remaining_logins?: { name: string; reason: string }[];
}

interface Props {
  /** An event of the server's table of credentials. */
  event:
    | "account_deleted"
    | "alias_removed"
    | "disabled"
    | "lost_phone"
    | "machine_revoked"
    | "offboarded"
    | "password_reset";
  /** Limits the lists to what this user or machine can have. */
  entityId?: string;
  /** The type of the auth method, if the event concerns one login. */
  authType?: string;
  /** If set, this also says whether the user of this name can still log in after an offboarding. */
  offboardedName?: string;
}

/** Shows which credentials an action revokes or suspends, according to the server. */
export function RevocationEffects({ event, entityId = "", authType = "", offboardedName }: Props): JSX.Element {
  const path = `identity/revocation-effects/${event}?${new URLSearchParams({ entity_id: entityId, auth_type: authType })}`;
  const query = useQuery(() => apiRequest<Effects>("GET", path), [path]);
  return (
    <QueryResult query={query}>
      {({ data: { revoked, suspended, remaining_logins: logins }, warnings }) => (
        <>
          <WarningList warnings={warnings} />
          {offboardedName ? <RemainingLogins name={offboardedName} logins={logins} /> : null}
          {revoked.length ? <p>Revoked permanently: {revoked.join(", ")}.</p> : null}
          {suspended.length ? <p>Suspended until you undo this: {suspended.join(", ")}.</p> : null}
          <p class="quiet">
            Secrets that were already read stay known, and other credentials stay valid. After a theft, look for them in
            the audit log.
          </p>
        </>
      )}
    </QueryResult>
  );
}

function RemainingLogins({ name, logins }: { name: string; logins: Effects["remaining_logins"] }): JSX.Element {
  if (!logins) return <p>The report afterwards says whether {name} can still log in.</p>;
  if (!logins.length) return <p>{name} will no longer be able to log in.</p>;
  return (
    <>
      <p>
        <strong>{name} may still be able to log in:</strong>
      </p>
      <ul>
        {logins.map(({ name: login, reason }) => (
          <li key={login}>
            {verbatim(login)}: {reason}.
          </li>
        ))}
      </ul>
    </>
  );
}
