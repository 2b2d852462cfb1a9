// What is shown: the first start, the seal, the login, or a page with the menu.

import type { JSX } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import { get } from "./api";
import { FirstPassword } from "./account/first-password";
import { TRUST } from "./authorities/trust";
import { TrustHere } from "./authorities/trust-here";
import { wish } from "./login/application";
import { INVITATION } from "./login/invitation";
import { Invited, WrappedInvitation } from "./login/invited";
import { Login } from "./login/login";
import { finishOidc, isCallback } from "./login/oidc";
import { person } from "./login/same-person";
import { prolongInUse } from "./login/prolong";
import { ToApplication } from "./login/to-application";
import type { Waiting } from "./login/waiting";
import { Menu } from "./menu";
import { Page } from "./page";
import { NotLoaded, useLoaded } from "./parts/loaded";
import { Toast } from "./parts/toast";
import { go, isTyping, usePlace } from "./place";
import { session } from "./session";
import { INVITED, OPEN } from "./share/one-time";
import { Opened } from "./share/opened";
import { FirstStart } from "./start/first-start";
import type { SealStatus } from "./start/status";
import { Unseal } from "./start/unseal";

export function App(): JSX.Element {
  const { page, path } = usePlace();
  const [loggedIn, setLoggedIn] = useState(Boolean(session.token));
  /** Whether the page stays after the end of a session, hidden, for who has typed something there. */
  const [kept, setKept] = useState(false);
  const [mustChange, setMustChange] = useState(session.mustChangePassword);
  const [user, setUser] = useState("");
  const app = useRef<HTMLDivElement>(null);
  const [reason, setReason] = useState("");
  const [waiting, setWaiting] = useState<Waiting | null>(null);
  const [returning, setReturning] = useState(isCallback());
  const status = useLoaded(() => get<SealStatus>("sys/seal-status"), []);
  useEffect(() => {
    let now = session.token ? person() : Promise.resolve("");
    return session.watch(async (why) => {
      setReason(why);
      setWaiting(null); // that login is complete, or over
      setMustChange(session.mustChangePassword);
      if (!session.token) {
        setKept(Boolean(why && isTyping()));
        return setLoggedIn(false);
      }
      const before = now;
      now = person();
      if ((await now) !== (await before)) {
        if (await before) go("start"); // somebody else may not see this place
        setUser(await now); // and gets a new page
      }
      setLoggedIn(true);
    });
  }, []);
  useEffect(() => (loggedIn ? prolongInUse() : undefined), [loggedIn]);
  useEffect(() => {
    if (returning) {
      finishOidc()
        .then(setWaiting, (error: Error) => setReason(error.message))
        .finally(() => setReturning(false));
    }
  }, []);
  if (page === TRUST) return <TrustHere mount={path} />;
  if (status.error) {
    return (
      <main class="narrow">
        <NotLoaded error={status.error} />
      </main>
    );
  }
  if (!status.value || returning)
    return (
      <main class="narrow loading">
        <p role="status">Loading…</p>
      </main>
    );
  if (!status.value.initialized) return <FirstStart status={status.value} done={status.reload} />;
  if (status.value.sealed) return <Unseal status={status.value} reload={status.reload} />;
  if (page === OPEN) return <Opened key={path} path={path} />;
  if (page === INVITATION) return <Invited key={path} path={path} />;
  if (page === INVITED) return <WrappedInvitation key={path} path={path} />;
  if (loggedIn && mustChange) return <FirstPassword />;
  const application = wish();
  if (application && loggedIn) return <ToApplication wish={application} />;
  return (
    <>
      {loggedIn ? null : <Login reason={reason} waiting={waiting} application={application} />}
      {loggedIn || kept ? (
        <div class="app" ref={app} key={user} hidden={!loggedIn}>
          <Menu page={page} />
          <main id="content" tabIndex={-1}>
            <Page page={page} path={path} />
          </main>
          <Toast />
        </div>
      ) : null}
    </>
  );
}
