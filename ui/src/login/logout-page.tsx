// The page to which the OIDC provider's logout endpoint redirects (OpenID Connect RP-Initiated Logout 1.0).

import type { JSX } from "preact";
import { useEffect, useState } from "preact/hooks";
import { apiRequest } from "../api";
import { BASE_URL } from "../base-url";
import { Brand } from "../components/brand";
import { ErrorMessage } from "../components/error-message";
import { Form } from "../components/form";
import { PageTitle } from "../components/page-title";
import { session } from "../session";
import { logOut, logOutOfApplications } from "./log-out";
import { parseRedirectUrl, type ProviderRequest } from "./oidc-provider";
import { withQuery } from "./response-modes";

interface LogoutCheck {
  current_session: boolean;
  logged_in: boolean;
  redirect_allowed: boolean;
}

/**
 * Logs the user out at an application's request, and returns to the application. Anyone can link to this page, so it
 * asks first, unless the application has proved that it belongs to the current session.
 */
export function LogoutPage({ request: { path, parameters, namespace } }: { request: ProviderRequest }): JSX.Element {
  const [question, setQuestion] = useState<LogoutCheck | null>(null);
  const [isDone, setIsDone] = useState(false);
  const [error, setError] = useState<Error | null>(null);
  const finish = async (check: LogoutCheck): Promise<void> => {
    if (!session.token) await logOutOfApplications();
    else if (!(await logOut())) return setQuestion(check);
    const url = check.redirect_allowed ? parseRedirectUrl(parameters.post_logout_redirect_uri) : null;
    if (!url) return setIsDone(true);
    location.replace(withQuery(url, new URLSearchParams(parameters.state ? { state: parameters.state } : {})));
  };
  useEffect(() => {
    apiRequest<LogoutCheck>("POST", `${path}/check`, parameters, { namespace })
      .then(({ data }) => {
        // The provider's namespace does not recognize a token from another namespace.
        const hasSession = data.logged_in || (Boolean(session.token) && session.namespace !== namespace);
        return hasSession && !data.current_session ? setQuestion(data) : finish(data);
      })
      .catch(setError);
    // eslint-disable-next-line react-hooks/exhaustive-deps -- This can log the user out, and only a page load changes the request.
  }, []);
  return (
    <main class="narrow">
      <Brand />
      <PageTitle text="Log out" />
      {error ? (
        <ErrorMessage error={error} />
      ) : isDone ? (
        <>
          <p role="status">You are logged out.</p>
          {parameters.error || parameters.post_logout_redirect_uri ? (
            <p class="quiet">
              You were not returned to the application, because{" "}
              {parameters.error ? "its ID token could not be verified" : "its logout redirect URI is not registered"}.
            </p>
          ) : null}
          <a href={`${BASE_URL}/ui/`}>Log in again</a>
        </>
      ) : question ? (
        <Form
          action={() => finish(question)}
          submitLabel="Log out"
          cancelLabel="Stay logged in"
          onCancel={() => location.assign(`${BASE_URL}/ui/`)}
        >
          <p>An application has asked to log you out of Caveau. Do you want to log out?</p>
        </Form>
      ) : (
        <p role="status">Loading…</p>
      )}
    </main>
  );
}
