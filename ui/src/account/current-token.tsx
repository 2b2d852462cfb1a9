import type { JSX } from "preact";
import { get, post } from "../api";
import { Button } from "../components/button";
import { Card } from "../components/card";
import { copyToClipboard } from "../components/clipboard";
import { Form } from "../components/form";
import { QueryResult } from "../components/query-result";
import { useQuery } from "../components/use-query";
import { RelativeTime } from "../components/relative-time";
import { session } from "../session";
import { formatPolicies, type Token } from "../tokens/token";
import { verbatim } from "../translation";

/** Renders the current token's policies and expiry, with a Renew button for a renewable pasted token. */
export function CurrentTokenCard(): JSX.Element {
  const query = useQuery(() => get<Token>("auth/token/lookup-self"), []);
  const renew = async (): Promise<void> => {
    await post("auth/token/renew-self");
    query.reload();
  };
  return (
    <Card
      title="Current session"
      actions={<Button label="Copy token" onClick={() => void copyToClipboard(session.token, "token")} />}
    >
      <QueryResult query={query}>
        {(token) => (
          <>
            <p>
              You are logged in as <strong>{verbatim(token.display_name)}</strong> with the{" "}
              {formatPolicies(token).includes(",") ? "policies" : "policy"} {formatPolicies(token)}.{" "}
              {!session.hasPastedToken ? (
                "Your session lasts until you log out, or until you have not used the UI for 12 hours. When it ends, any credentials that you have generated in it are revoked."
              ) : token.expire_time ? (
                <>
                  Your token expires <RelativeTime time={token.expire_time} />.
                </>
              ) : (
                "Your token does not expire."
              )}
            </p>
            {token.renewable && session.hasPastedToken ? <Form submitLabel="Renew" secondary action={renew} /> : null}
          </>
        )}
      </QueryResult>
    </Card>
  );
}
