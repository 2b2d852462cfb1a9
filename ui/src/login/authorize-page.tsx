import type { JSX } from "preact";
import { useEffect, useState } from "preact/hooks";
import { BASE_URL } from "../base-url";
import { Brand } from "../components/brand";
import { Button } from "../components/button";
import { ErrorMessage } from "../components/error-message";
import { PageTitle } from "../components/page-title";
import { useQuery } from "../components/use-query";
import { session } from "../session";
import { verbatim } from "../translation";
import { logOut } from "./log-out";
import { LoginPage } from "./login";
import type { PendingMfaLogin } from "./login-response";
import {
  authorize,
  decline,
  fetchApplicationName,
  type NextStep,
  type ProviderRequest,
  requireLogin,
} from "./oidc-provider";

interface Props {
  request: ProviderRequest;
  /** Why the previous session ended, or why a login through another provider failed. */
  reason: string;
  pendingMfa: PendingMfaLogin | null;
}

/**
 * Authorizes an OIDC client for the user, with a login if necessary, and redirects back to the client. Anyone can link
 * to this page, so it keeps the current session until the user logs out or logs in again.
 */
export function AuthorizePage({ request, reason, pendingMfa }: Props): JSX.Element {
  const name = useQuery(() => fetchApplicationName(request), [request]).value ?? "";
  const [step, setStep] = useState<NextStep | null>(null);
  const [error, setError] = useState<Error | null>(null);
  const proceed = (next: Promise<NextStep>): void => {
    setStep(null);
    setError(null);
    next.then((result) => (result.kind === "redirect" ? result.leave() : setStep(result))).catch(setError);
  };
  useEffect(() => {
    proceed(authorize(request));
    // After a login with a temporary password, the app replaces this page until the password has been changed.
    return session.subscribe(() => void ((session.token && session.mustChangePassword) || proceed(authorize(request))));
    // eslint-disable-next-line react-hooks/exhaustive-deps -- Each run issues a code, and only a page load changes the request.
  }, []);
  if (step?.kind === "log in")
    return (
      <LoginPage
        reason={reason || step.reason}
        pendingMfa={pendingMfa}
        application={{ name, namespace: request.namespace }}
      />
    );
  return (
    <main class="narrow">
      <Brand />
      <PageTitle text={`Log in to ${verbatim(name) || "an application"}`} />
      {error ? (
        <ErrorMessage error={error} />
      ) : step?.kind === "log out" ? (
        <>
          <p class="problem" role="alert">
            {step.reason}
          </p>
          <div class="buttons">
            <Button label="Log out and continue" kind="main" onClick={() => void logOut(step.reason)} />
            <Button label="Stay logged in" onClick={() => location.assign(`${BASE_URL}/ui/`)} />
          </div>
        </>
      ) : step?.kind === "denied" ? (
        <>
          <p class="problem" role="alert">
            {step.reason}
          </p>
          <div class="buttons">
            <a class="button main" href={`${BASE_URL}/ui/#/account`} target="_blank" rel="noreferrer">
              Open my account
            </a>
            <Button label="Log in again" onClick={() => proceed(requireLogin(request))} />
          </div>
        </>
      ) : step?.kind === "confirm" ? (
        <>
          <p>
            You are logged in as <strong>{verbatim(step.username)}</strong>. The application requests these scopes:{" "}
            <code>{request.parameters.scope}</code>. It receives no access to your secrets.
          </p>
          <div class="buttons">
            <Button label="Continue" kind="main" onClick={() => proceed(authorize(request, true))} />
            <Button label="Use another account" onClick={() => proceed(requireLogin(request))} />
            <Button label="Cancel" onClick={() => proceed(decline(request, "access_denied"))} />
          </div>
        </>
      ) : (
        <p role="status">Loading…</p>
      )}
    </main>
  );
}
