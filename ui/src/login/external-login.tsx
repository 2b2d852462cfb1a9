import type { JSX } from "preact";
import { useEffect, useState } from "preact/hooks";
import { ErrorMessage } from "../components/error-message";
import { discardLoginResponse, handleLoginResponse, type PendingMfaLogin } from "./login-response";
import { type ExternalLogin, pollOidcLogin } from "./oidc";

interface Props {
  login: ExternalLogin;
  onDone: (pendingMfa: PendingMfaLogin | null) => void;
  onCancel: () => void;
}

/** Links to the OIDC provider, and polls until the user has logged in there, possibly on another device. */
export function ExternalLoginPrompt({ login, onDone, onCancel }: Props): JSX.Element {
  const [error, setError] = useState<Error | null>(null);
  useEffect(() => {
    if (!login.state) return;
    let timer = 0;
    let isCancelled = false;
    let intervalSeconds = login.pollIntervalSeconds;
    const pollOnce = async (): Promise<void> => {
      try {
        const response = await pollOidcLogin(login);
        if (isCancelled) await discardLoginResponse(response, login.namespace);
        else onDone(handleLoginResponse(response, login.namespace));
      } catch (failure) {
        if (isCancelled) return;
        const { message } = failure as Error;
        if (message.includes("slow_down")) intervalSeconds += 5;
        else if (!message.includes("authorization_pending")) return setError(failure as Error);
        timer = window.setTimeout(() => void pollOnce(), intervalSeconds * 1000);
      }
    };
    timer = window.setTimeout(() => void pollOnce(), intervalSeconds * 1000);
    return () => {
      isCancelled = true;
      clearTimeout(timer);
    };
    // eslint-disable-next-line react-hooks/exhaustive-deps -- Only a new login may restart the polling, which consumes its result.
  }, [login]);
  return (
    <>
      <p>
        Log in with{" "}
        <a href={login.authUrl} target="_blank" rel="noreferrer">
          your identity provider
        </a>
        {login.userCode ? (
          <>
            . If it asks for a code, enter <code>{login.userCode}</code>
          </>
        ) : null}
        .
      </p>
      {error ? <ErrorMessage error={error} /> : <p role="status">Waiting…</p>}
      <button onClick={onCancel}>Cancel</button>
    </>
  );
}
