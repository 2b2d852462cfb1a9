import type { JSX } from "preact";
import { apiRequest, nullOnStatus } from "../api";
import { QueryResult } from "../components/query-result";
import { useQuery } from "../components/use-query";
import { type Entity, entityChoiceName } from "../identity/model";
import { verbatim } from "../translation";

const HOLDER_IN_PATH = /^(?:identity|sys\/grants)\/(entity|group)\/id\/([\w-]+)(\/offboard$)?/;

/** Names the user or group whose ID is in the path of a request, which is relative to `namespace`. */
export function RequestSubject({ path, namespace }: { path: string; namespace: string }): JSX.Element | null {
  const [, kind, id, offboard] = HOLDER_IN_PATH.exec(path) ?? [];
  const query = useQuery(
    async () =>
      id
        ? nullOnStatus(apiRequest<Entity>("GET", `identity/${kind}/id/${id}`, undefined, { namespace }), 403, 404)
        : null,
    [kind, id, namespace],
  );
  if (!id) return null;
  const noun = kind === "group" ? "group" : "user";
  return (
    <QueryResult query={query}>
      {(holder) => (
        <p>
          This request {offboard ? "deletes" : "concerns"}{" "}
          {holder
            ? `the ${noun} ${verbatim(entityChoiceName(holder.data))}.`
            : `a ${noun} that no longer exists, or that you do not have permission to see.`}
        </p>
      )}
    </QueryResult>
  );
}
