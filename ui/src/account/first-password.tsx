import { LogOut } from "lucide-preact";
import type { JSX } from "preact";
import { permissions } from "../may";
import { Brand } from "../mark";
import { Button } from "../parts/button";
import { Loaded, useLoaded } from "../parts/loaded";
import { Title } from "../parts/title";
import { logOut } from "../login/log-out";
import { passwordPath } from "../people/own-login";
import { session } from "../session";
import { ownLogin } from "./own";
import { OwnPassword } from "./own-password";

/** Comes before all else if somebody else has chosen the password. Who may not change it can do nothing about that here. */
export function FirstPassword(): JSX.Element {
  const own = useLoaded(async () => {
    const { login } = await ownLogin();
    const path = login ? passwordPath(login) : "";
    if (login && (await permissions(path))(path, "update")) return { login };
    session.passwordChanged();
    return null;
  }, []);
  return (
    <main class="narrow" id="content" tabIndex={-1}>
      <Brand />
      <Title text="Choose your own password" />
      <p>Somebody else knows the one with which you have logged in.</p>
      <Loaded of={own}>
        {(found) => (found ? <OwnPassword {...found} changed={() => session.passwordChanged()} /> : null)}
      </Loaded>
      <p>
        <Button label="Log out" icon={LogOut} onClick={() => void logOut()} />
      </p>
    </main>
  );
}
