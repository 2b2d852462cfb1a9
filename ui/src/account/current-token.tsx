import type { JSX } from "preact";
import { get, post } from "../api";
import { Card } from "../components/card";
import { Form } from "../components/form";
import { QueryResult } from "../components/query-result";
import { useQuery } from "../components/use-query";
import { RelativeTime } from "../components/relative-time";
import { session } from "../session";
import { formatPolicies, type Token } from "../tokens/token";

/** Renders the current token's policies and expiry, with a Renew button for a renewable pasted token. */
export function CurrentTokenCard(): JSX.Element {
  const query = useQuery(() => get<Token>("auth/token/lookup-self"), []);
  const renew = async (): Promise<void> => {
    await post("auth/token/renew-self");
    query.reload();
  };
  return (
    <Card title="Your login">
      <QueryResult query={query}>
        {(token) => (
          <>
            <p>
              You are <strong>{token.display_name}</strong>, with the{" "}
              {formatPolicies(token).includes(",") ? "policies" : "policy"} {formatPolicies(token)}.{" "}
              {!session.hasPastedToken ? (
                "Your login ends when you log out, or half a day after you last used this page."
              ) : token.expire_time ? (
                <>
                  Your token ends <RelativeTime time={token.expire_time} />.
                </>
              ) : (
                "Your token has no end."
              )}
            </p>
            {token.renewable && session.hasPastedToken ? <Form submitLabel="Renew" secondary action={renew} /> : null}
          </>
        )}
      </QueryResult>
    </Card>
  );
}
