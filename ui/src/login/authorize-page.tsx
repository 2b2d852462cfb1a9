import type { JSX } from "preact";
import { useEffect, useState } from "preact/hooks";
import { BASE_URL } from "../base-url";
import { Brand } from "../components/brand";
import { Button } from "../components/button";
import { ErrorMessage } from "../components/error-message";
import { PageTitle } from "../components/page-title";
import { logOut } from "./log-out";
import { type AuthorizationRequest, authorize, ReauthenticationRequiredError } from "./oidc-provider";

/**
 * Authorizes an OIDC client for the logged-in user and redirects back to it. Anyone can link to this page, so it never
 * logs the user out without asking.
 */
export function AuthorizePage({ request }: { request: AuthorizationRequest }): JSX.Element {
  const [error, setError] = useState<Error | null>(null);
  useEffect(() => {
    authorize(request).then((url) => location.replace(url), setError);
  }, []);
  return (
    <main class="narrow">
      <Brand />
      <PageTitle text={`Log in to ${request.application || "an application"}`} />
      {error ? <ErrorMessage error={error} /> : <p role="status">You are logged in. Redirecting to the application…</p>}
      {error instanceof ReauthenticationRequiredError ? (
        <div class="buttons">
          <Button label="Log out and continue" kind="main" onClick={() => void logOut(error.message)} />
          <Button label="Stay logged in" onClick={() => location.assign(`${BASE_URL}/ui/`)} />
        </div>
      ) : null}
    </main>
  );
}
