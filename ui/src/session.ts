// The token and namespace of the logged-in user.
// A login applies to all tabs, so it is kept in localStorage. Unlike a cookie, that is not visible to other ports on
// the same host. A pasted token may never expire, so it is kept in sessionStorage, which closes with the tab.

import { BASE_PATH } from "./base-url";
import { whenPageIsReleased } from "./refresh";

// Servers under different sub-paths of one host share the storage, and must not receive each other's tokens.
const TOKEN_KEY = `caveau-token${BASE_PATH}`;
const NAMESPACE_KEY = `caveau-namespace${BASE_PATH}`;
/** A random ID of the shared login. */
const LOGIN_KEY = `caveau-login${BASE_PATH}`;
/** This tab's login ID and namespace, as JSON. The shared namespace is only the one in which a new tab starts. */
const TAB_KEY = `caveau-tab${BASE_PATH}`;
/** Set while the user must change their password before continuing. */
const MUST_CHANGE_PASSWORD_KEY = `caveau-must-change-password${BASE_PATH}`;
/** The session's requests that await control group approval, as JSON. */
const PENDING_APPROVALS_KEY = `caveau-held${BASE_PATH}`;
/** Why the last session ended, for other tabs to display. */
const LOGOUT_REASON_KEY = "caveau-ended";
const SESSION_CHANGED_EVENT = "caveau-session";

const notifyChanged = (reason: string): boolean =>
  dispatchEvent(new CustomEvent(SESSION_CHANGED_EVENT, { detail: reason }));

/** Check whether this tab has its own token in sessionStorage. */
const hasPastedToken = (): boolean => sessionStorage.getItem(TOKEN_KEY) !== null;
const storage = (): Storage => (hasPastedToken() ? sessionStorage : localStorage);

const setTabNamespace = (namespace: string): void =>
  sessionStorage.setItem(TAB_KEY, JSON.stringify([storage().getItem(LOGIN_KEY), namespace]));

let namespaceUntilReload: string | null = null;

export const session = {
  /** Whether this tab uses a pasted token rather than the shared login. */
  get hasPastedToken(): boolean {
    return hasPastedToken();
  },
  get token(): string {
    return storage().getItem(TOKEN_KEY) ?? "";
  },
  /** The namespace of this tab, which a switch in another tab does not change. */
  get namespace(): string {
    if (namespaceUntilReload !== null) return namespaceUntilReload;
    const [login, own] = JSON.parse(sessionStorage.getItem(TAB_KEY) ?? "[]") as [(string | null)?, string?];
    if (own !== undefined && login === storage().getItem(LOGIN_KEY)) return own;
    const shared = storage().getItem(NAMESPACE_KEY) ?? "";
    if (session.token) setTabNamespace(shared);
    return shared;
  },
  /** Whether an administrator chose the password, so that the user must change it first. */
  get mustChangePassword(): boolean {
    return storage().getItem(MUST_CHANGE_PASSWORD_KEY) !== null;
  },
  get pendingApprovals(): string {
    return storage().getItem(PENDING_APPROVALS_KEY) ?? "";
  },
  set pendingApprovals(requests: string) {
    storage().setItem(PENDING_APPROVALS_KEY, requests);
  },
  /** Choose the namespace that applies after a reload. Until then, requests still go to the current one. */
  setNextNamespace(namespace: string): void {
    namespaceUntilReload = session.namespace;
    storage().setItem(NAMESPACE_KEY, namespace);
    setTabNamespace(namespace);
  },
  passwordChanged(): void {
    storage().removeItem(MUST_CHANGE_PASSWORD_KEY);
    notifyChanged("");
  },
  /** Start a session. `pasted` means that the user entered an existing token, which then stays in this tab. */
  begin(token: string, namespace: string, { pasted = false, mustChangePassword = false } = {}): void {
    sessionStorage.clear();
    namespaceUntilReload = null;
    const store = pasted ? sessionStorage : localStorage;
    store.removeItem(PENDING_APPROVALS_KEY);
    store.setItem(NAMESPACE_KEY, namespace); // before the token, which other tabs react to
    store.setItem(LOGIN_KEY, String(Math.random()));
    if (mustChangePassword) store.setItem(MUST_CHANGE_PASSWORD_KEY, "true");
    else store.removeItem(MUST_CHANGE_PASSWORD_KEY);
    store.setItem(TOKEN_KEY, token);
    notifyChanged("");
  },
  /** Forget the token without revoking it. `reason` is shown on the login page. */
  end(reason = ""): void {
    if (hasPastedToken()) {
      sessionStorage.clear();
    } else {
      localStorage.setItem(LOGOUT_REASON_KEY, reason);
      localStorage.removeItem(PENDING_APPROVALS_KEY);
      localStorage.removeItem(TOKEN_KEY);
    }
    notifyChanged(reason);
  },
  /**
   * Call `callback` when the session changes in any tab, with the logout reason if any. Returns an unsubscribe
   * function. An end that the user has not chosen, and that therefore has a reason, waits while the page is held.
   */
  subscribe(callback: (reason: string) => void): () => void {
    let latestEvent = {};
    const notify = (reason: string): void => {
      const event = (latestEvent = {});
      if (reason) whenPageIsReleased(() => event === latestEvent && callback(reason));
      else callback(reason);
    };
    const listener = (event: Event): void => notify((event as CustomEvent<string>).detail);
    const handleStorage = ({ key, newValue }: StorageEvent): void => {
      if (hasPastedToken()) return;
      if (key === TOKEN_KEY) notify(newValue ? "" : (localStorage.getItem(LOGOUT_REASON_KEY) ?? ""));
      if (key === MUST_CHANGE_PASSWORD_KEY && localStorage.getItem(TOKEN_KEY)) notify("");
    };
    // The back/forward cache can restore a page whose session has ended since.
    const handlePageShow = (event: PageTransitionEvent): void => void (event.persisted && notify(""));
    addEventListener(SESSION_CHANGED_EVENT, listener);
    addEventListener("storage", handleStorage);
    addEventListener("pageshow", handlePageShow);
    return () => {
      latestEvent = {};
      removeEventListener(SESSION_CHANGED_EVENT, listener);
      removeEventListener("storage", handleStorage);
      removeEventListener("pageshow", handlePageShow);
    };
  },
};
