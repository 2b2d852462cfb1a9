import type { JSX } from "preact";
import { encodePath, get, listKeys, nullIfDenied } from "../api";
import { QueryResult } from "../components/query-result";
import { useQuery } from "../components/use-query";
import { pluralize } from "../format";
import { verbatim } from "../translation";

/** Return the roles in a folder that use a connection. */
async function listRolesOf(folder: string, connection: string): Promise<string[]> {
  const names = await listKeys(encodePath(folder));
  const roles = await Promise.all(names.map((name) => get<{ db_name: string }>(encodePath(`${folder}/${name}`))));
  return names.filter((_, index) => roles[index]?.db_name === connection);
}

/** Describe each role that uses a connection. */
async function describeUsers(mount: string, connection: string): Promise<string[]> {
  const describeRole = async (role: string): Promise<string> => {
    const leases = await nullIfDenied(listKeys(encodePath(`sys/leases/lookup/${mount}creds/${role}/`)));
    const count = leases ? pluralize(leases.length, "lease", "leases") : "leases that you may not list";
    return `The role ${verbatim(role)}, with ${count}`;
  };
  const [roles, staticRoles] = await Promise.all([
    listRolesOf(`${mount}roles`, connection),
    listRolesOf(`${mount}static-roles`, connection),
  ]);
  const dynamic = await Promise.all(roles.map(describeRole));
  return [...dynamic, ...staticRoles.map((role) => `The static role ${verbatim(role)}`)];
}

/** Lists what stops working if a database connection is deleted. */
export function ConnectionUsers({ mount, connection }: { mount: string; connection: string }): JSX.Element {
  const query = useQuery(() => nullIfDenied(describeUsers(mount, connection)), [mount, connection]);
  return (
    <QueryResult query={query}>
      {(users) =>
        !users ? (
          <p>You do not have permission to see which roles use this connection.</p>
        ) : users.length ? (
          <>
            <p>These roles stop working. Revoke their leases first, or their users stay in the database.</p>
            <ul>
              {users.map((text) => (
                <li key={text}>{text}</li>
              ))}
            </ul>
          </>
        ) : (
          <p>No role uses this connection.</p>
        )
      }
    </QueryResult>
  );
}
