import { LogOut } from "lucide-preact";
import type { JSX } from "preact";
import { fetchCapabilities } from "../capabilities";
import { Brand } from "../components/brand";
import { Button } from "../components/button";
import { PageTitle } from "../components/page-title";
import { QueryResult } from "../components/query-result";
import { useQuery } from "../components/use-query";
import { changePasswordPath } from "../identity/userpass";
import { logOut } from "../login/log-out";
import { session } from "../session";
import { ChangePasswordCard } from "./change-password";
import { fetchCurrentUser } from "./current-user";

/**
 * Makes the user replace a password that an administrator chose. Skipped for users who may not change their password.
 */
export function RequiredPasswordChange(): JSX.Element {
  const query = useQuery(async () => {
    const { login } = await fetchCurrentUser();
    const path = login ? changePasswordPath(login) : "";
    if (login && (await fetchCapabilities(path))(path, "update")) return { login };
    session.passwordChanged();
    return null;
  }, []);
  return (
    <main class="narrow" id="content" tabIndex={-1}>
      <Brand />
      <PageTitle text="Choose a new password" />
      <p>You logged in with a temporary password. Choose a new one to continue.</p>
      <QueryResult query={query}>
        {(account) =>
          account ? <ChangePasswordCard {...account} onChanged={() => session.passwordChanged()} /> : null
        }
      </QueryResult>
      <p>
        <Button label="Log out" icon={LogOut} onClick={() => void logOut()} />
      </p>
    </main>
  );
}
