// Renders the screen for the current state: initialization, unseal, a public link, login, or the main layout.

import type { JSX } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import { RequiredPasswordChange } from "./account/required-password-change";
import { get } from "./api";
import { LoadFailures } from "./components/load-failures";
import { QueryError } from "./components/query-result";
import { useQuery } from "./components/use-query";
import { ServerWarnings } from "./components/server-warnings";
import { InitializePage } from "./dashboard/initialize";
import type { SealStatus } from "./dashboard/seal-status";
import { UnsealPage } from "./dashboard/unseal";
import { AuthorizePage } from "./login/authorize-page";
import { INVITATION_ROUTE } from "./login/invitation";
import { InvitationPage } from "./login/invitation-page";
import { LoginPage } from "./login/login";
import type { PendingMfaLogin } from "./login/login-response";
import { LogoutPage } from "./login/logout-page";
import { finishOidcLogin, isOidcCallback } from "./login/oidc";
import { currentProviderRequest, isSilent } from "./login/oidc-provider";
import { watchSession } from "./login/session-watch";
import { renewWhileActive } from "./login/token-renewal";
import { fetchUserKey } from "./login/user-key";
import { atLoginListener, OnlyAtHome, WaitingForServer } from "./login-listener";
import { Menu } from "./menu";
import { Page } from "./page";
import { TRUST_ROUTE } from "./pki/trust-instructions";
import { TrustCaPage } from "./pki/trust-page";
import { hasUnsavedInput, navigate, useRoute } from "./router";
import { session } from "./session";
import { OPEN_LINK_ROUTE } from "./share/one-time-link";
import { OpenLinkPage } from "./share/open-link-page";
import { warnings } from "./warnings";

export function App(): JSX.Element {
  const { page, path } = useRoute();
  const [loggedIn, setLoggedIn] = useState(Boolean(session.token));
  /** Keeps the page mounted but hidden after the session expires, so that unsaved input survives the next login. */
  const [keepMounted, setKeepMounted] = useState(false);
  const [mustChangePassword, setMustChangePassword] = useState(session.mustChangePassword);
  const [userKey, setUserKey] = useState("");
  const appRef = useRef<HTMLDivElement>(null);
  const [logoutReason, setLogoutReason] = useState("");
  const [pendingMfa, setPendingMfa] = useState<PendingMfaLogin | null>(null);
  const [inOidcCallback, setInOidcCallback] = useState(isOidcCallback());
  const sealStatus = useQuery(async () => {
    const status = await get<SealStatus>("sys/seal-status");
    atLoginListener.value = Boolean(status.login_listener);
    return status;
  }, []);
  useEffect(() => {
    let currentUser = session.token ? fetchUserKey() : Promise.resolve("");
    return session.subscribe(async (reason) => {
      setLogoutReason(reason);
      setPendingMfa(null); // the pending login has completed or was abandoned
      setMustChangePassword(session.mustChangePassword);
      if (!session.token) {
        setKeepMounted(Boolean(reason && hasUnsavedInput()));
        return setLoggedIn(false);
      }
      const previousUser = currentUser;
      currentUser = fetchUserKey();
      if ((await currentUser) !== (await previousUser)) {
        if (await previousUser) navigate("start"); // the new user may not have access to this route
        warnings.set([]);
        setUserKey(await currentUser); // remounts the page, discarding the previous user's input
      }
      setLoggedIn(true);
    });
  }, []);
  useEffect(() => (loggedIn ? renewWhileActive() : undefined), [loggedIn]);
  useEffect(() => (loggedIn ? watchSession() : undefined), [loggedIn]);
  useEffect(() => {
    if (inOidcCallback) {
      finishOidcLogin()
        .then(setPendingMfa, (error: Error) => setLogoutReason(error.message))
        .finally(() => setInOidcCallback(false));
    }
  }, [inOidcCallback]);
  if (atLoginListener.value && (page === TRUST_ROUTE || page === OPEN_LINK_ROUTE)) {
    return (
      <main class="narrow">
        <OnlyAtHome />
      </main>
    );
  }
  if (page === TRUST_ROUTE) return <TrustCaPage mount={path} />;
  if (sealStatus.error && !sealStatus.value) {
    return (
      <main class="narrow">
        <QueryError error={sealStatus.error} />
      </main>
    );
  }
  if (!sealStatus.value || inOidcCallback)
    return (
      <main class="narrow loading">
        <p role="status">Loading…</p>
      </main>
    );
  if (atLoginListener.value && sealStatus.value.sealed) return <WaitingForServer reload={sealStatus.reload} />;
  if (!sealStatus.value.initialized) return <InitializePage status={sealStatus.value} onDone={sealStatus.reload} />;
  if (sealStatus.value.sealed)
    return <UnsealPage status={sealStatus.value} error={sealStatus.error} reload={sealStatus.reload} />;
  if (page === OPEN_LINK_ROUTE) return <OpenLinkPage key={path} path={path} />;
  if (page === INVITATION_ROUTE) return <InvitationPage key={path} path={path} />;
  const logoutRequest = currentProviderRequest("logout");
  if (logoutRequest) return <LogoutPage request={logoutRequest} />;
  const authorizationRequest = currentProviderRequest("authorize");
  const mayInteract = !authorizationRequest || !isSilent(authorizationRequest);
  if (loggedIn && mustChangePassword && mayInteract) return <RequiredPasswordChange />;
  if (authorizationRequest)
    return <AuthorizePage request={authorizationRequest} reason={logoutReason} pendingMfa={pendingMfa} />;
  return (
    <>
      {loggedIn ? null : <LoginPage reason={logoutReason} pendingMfa={pendingMfa} application={null} />}
      {loggedIn || keepMounted ? (
        <div class="app" ref={appRef} key={userKey} hidden={!loggedIn}>
          <Menu page={page} />
          <main id="content" tabIndex={-1}>
            <ServerWarnings />
            <LoadFailures />
            <Page page={page} path={path} />
          </main>
        </div>
      ) : null}
    </>
  );
}
