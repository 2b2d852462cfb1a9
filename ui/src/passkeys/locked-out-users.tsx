import type { JSX } from "preact";
import type { MfaStatus } from "../account/mfa-api";
import { listWithInfo, nullIfDenied } from "../api";
import { QueryResult } from "../components/query-result";
import { useQuery } from "../components/use-query";
import { type Entity, entityDisplayName } from "../identity/model";
import { verbatim } from "../translation";

/** Return the names of the users who cannot log in without passkeys, or null if listing the MFA statuses is denied. */
async function listAffectedUsers(): Promise<string[] | null> {
  const [statuses, entities] = await Promise.all([
    nullIfDenied(listWithInfo<MfaStatus & { name: string; needs_passkey?: true }>("identity/mfa/status")),
    nullIfDenied(listWithInfo<Entity>("identity/entity/id")),
  ]);
  if (!statuses) return null;
  return Object.entries(statuses.key_info ?? {})
    .filter(([, status]) => status.passkey_only || status.needs_passkey)
    .map(([id, { name }]) => entityDisplayName(entities?.key_info?.[id] ?? { name, aliases: null }))
    .sort();
}

/** Says who cannot log in without passkeys, and names them if the user may list the MFA statuses. */
export function LockedOutUsers(): JSX.Element {
  const query = useQuery(listAffectedUsers, []);
  return (
    <>
      <p>
        Users who have no password cannot log in until you turn passkeys on again or reset their login. Neither can
        those whose only second factor is a passkey, unless they have a recovery code.
      </p>
      <QueryResult query={query}>
        {(names) =>
          names ? (
            <p>This affects {verbatim(names.join(", ")) || "no user of this namespace"}.</p>
          ) : (
            <p class="quiet">You do not have permission to see who is affected.</p>
          )
        }
      </QueryResult>
    </>
  );
}
