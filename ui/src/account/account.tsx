import type { JSX } from "preact";
import { Card } from "../components/card";
import { PageTitle } from "../components/page-title";
import { QueryResult } from "../components/query-result";
import { useQuery } from "../components/use-query";
import { OWN_SESSIONS_PATH, SessionsCard } from "../identity/sessions";
import { fetchOwnPasskeys } from "../passkeys/api";
import { OwnPasskeysCard } from "../passkeys/own-passkeys";
import { session } from "../session";
import { ChangePasswordCard } from "./change-password";
import { CurrentTokenCard } from "./current-token";
import { fetchCurrentUser } from "./current-user";
import { MfaSettingsCard } from "./mfa-settings";

/** Renders the user's own account settings: password, passkeys, MFA, sessions and token. */
export function AccountPage(): JSX.Element {
  const currentUser = useQuery(() => Promise.all([fetchCurrentUser(), fetchOwnPasskeys()]), []);
  return (
    <>
      <PageTitle text="Your account" />
      <QueryResult query={currentUser}>
        {([{ login, isExternal }, own]) =>
          own?.passkey_only ? null : login ? (
            <ChangePasswordCard login={login} />
          ) : isExternal ? (
            <Card title="Password">
              <p>
                Your password is managed by the system that you log in with, such as your company's directory
                {session.namespace ? " or another namespace on this server" : ""}. Change it there.
              </p>
            </Card>
          ) : null
        }
      </QueryResult>
      <OwnPasskeysCard />
      <MfaSettingsCard />
      <SessionsCard path={OWN_SESSIONS_PATH} />
      <CurrentTokenCard />
    </>
  );
}
