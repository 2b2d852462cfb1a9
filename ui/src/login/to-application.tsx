import type { JSX } from "preact";
import { useEffect, useState } from "preact/hooks";
import { Brand } from "../mark";
import { Button } from "../parts/button";
import { Problem } from "../parts/problem";
import { Title } from "../parts/title";
import { authorize, LogInAgain, type Wish } from "./application";
import { logOut } from "./log-out";

/** Sends who is logged in back to an application. Anyone can make a link to this page, so it never logs the visitor out
 * without asking. */
export function ToApplication({ wish }: { wish: Wish }): JSX.Element {
  const [error, setError] = useState<Error | null>(null);
  useEffect(() => {
    authorize(wish).then((address) => location.replace(address), setError);
  }, []);
  return (
    <main class="narrow">
      <Brand />
      <Title text={`Log in to ${wish.application || "an application"}`} />
      {error ? <Problem error={error} /> : <p role="status">You are logged in. The application opens now…</p>}
      {error instanceof LogInAgain ? (
        <div class="buttons">
          <Button label="Log out and continue" kind="main" onClick={() => void logOut(error.message)} />
          <Button label="Stay logged in" onClick={() => location.assign("/ui/")} />
        </div>
      ) : null}
    </main>
  );
}
