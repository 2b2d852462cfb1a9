import type { ComponentChildren, JSX } from "preact";
import { useState } from "preact/hooks";
import { ownLogin } from "../account/own";
import { ask, encoded, orNothing, post } from "../api";
import { Brand } from "../mark";
import { Button } from "../parts/button";
import { Field } from "../parts/field";
import { Form } from "../parts/form";
import { Loaded, useLoaded } from "../parts/loaded";
import { NewPasswordField } from "../parts/new-password-field";
import { Title } from "../parts/title";
import { type Login, passwordPath } from "../people/own-login";
import { go } from "../place";
import { session } from "../session";
import { look, open, parsed } from "../share/one-time";
import { accept, lookUp, parseInvitation } from "./invitation";
import { logOut } from "./log-out";
import { remember } from "./methods";
import { SecondFactor } from "./second-factor";
import { begin, type Waiting } from "./waiting";

/** Where an invited person chooses a password. */
export function Invited({ path }: { path: string }): JSX.Element {
  const invitation = parseInvitation(path);
  const account = useLoaded(() => lookUp(invitation), []);
  const [waiting, setWaiting] = useState<Waiting | null>(null);
  const done = async (): Promise<void> => go("start");
  return (
    <LoggedOut>
      {waiting ? (
        <OneMoreStep waiting={waiting} done={done} />
      ) : (
        <Loaded of={account}>
          {(found) =>
            found ? (
              <ChoosePassword
                name={found.username}
                namespace={found.namespace}
                choose={async (password) => {
                  await accept(invitation, password);
                  const next = await logIn({ mount: found.mount, name: found.username }, password, found.namespace);
                  if (next) setWaiting(next);
                  else await done();
                }}
              />
            ) : (
              <NotValid />
            )
          }
        </Loaded>
      )}
    </LoggedOut>
  );
}

/** Opens an invitation of an earlier release: ``NAME/TOKEN/END``, with a wrapping token for a first password. Any user
 * can make such a link, so neither its name nor its content is shown, but the account in which the login has ended. */
export function WrappedInvitation({ path }: { path: string }): JSX.Element {
  const link = parsed(path.split("/").slice(1).join("/"));
  const state = useLoaded(() => look(link), []);
  const [password, setPassword] = useState("");
  const [waiting, setWaiting] = useState<Waiting | null>(null);
  const [login, setLogin] = useState<Login | null>(null);
  const identify = async (): Promise<void> => {
    const own = (await ownLogin()).login;
    if (own) return setLogin(own);
    await logOut(); // invitations were only made for userpass, so this link is forged
    setWaiting(null);
    state.reload();
  };
  const unwrap = async (): Promise<void> => {
    const content = (await open(link)) as (Login & { namespace: string; password: string }) | null;
    if (!content) return state.reload();
    setPassword(content.password);
    const next = await logIn(content, content.password, content.namespace);
    if (next) setWaiting(next);
    else await identify();
  };
  return (
    <LoggedOut>
      {login ? (
        <ChoosePassword
          name={login.name}
          namespace={session.namespace}
          choose={async (chosen) => {
            await post(encoded(passwordPath(login)), { password, new_password: chosen });
            session.passwordChanged();
            go("start");
          }}
        />
      ) : waiting ? (
        <OneMoreStep waiting={waiting} done={identify} />
      ) : (
        <Loaded of={state}>
          {(now) =>
            now === "unopened" ? (
              <>
                <Title text="Welcome" />
                <Form action={unwrap} submit="Open the invitation">
                  <p>This link works only once. Open it when you are ready to choose a password.</p>
                </Form>
              </>
            ) : (
              <NotValid />
            )
          }
        </Loaded>
      )}
    </LoggedOut>
  );
}

async function logIn({ mount, name }: Login, password: string, namespacePath: string): Promise<Waiting | null> {
  const [path, namespace] = [encoded(`auth/${mount}login/${name}`), namespacePath.replace(/\/$/, "")];
  const response = await ask("POST", path, { password }, { namespace, token: "" });
  remember({ type: "userpass", path: mount.replace(/\/$/, "") });
  return begin(response, namespace);
}

/** Shows an invitation only to a visitor without a session, so that no link replaces the session of somebody else. */
function LoggedOut({ children }: { children: ComponentChildren }): JSX.Element {
  const visitor = useLoaded(async () => (session.token ? orNothing(ownLogin()) : null), []);
  return (
    <main class="narrow" id="content" tabIndex={-1}>
      <Brand />
      <Loaded of={visitor}>
        {(own) =>
          own ? (
            <>
              <Title text="You are already logged in" />
              <p>
                You are logged in as <strong>{own.name}</strong>. To use this invitation, log out first.
              </p>
              <div class="buttons">
                <Button label="Stay logged in" kind="main" onClick={() => go("start")} />
                <Button label="Log out" onClick={() => void logOut().then(visitor.reload)} />
              </div>
            </>
          ) : (
            children
          )
        }
      </Loaded>
    </main>
  );
}

interface ChoosePasswordProps {
  name: string;
  namespace: string;
  choose: (password: string) => Promise<void>;
}

function ChoosePassword({ name, namespace, choose }: ChoosePasswordProps): JSX.Element {
  const [password, setPassword] = useState("");
  return (
    <>
      <Title text="Welcome" />
      <p>If this is your user name, continue. Choose a password that only you know.</p>
      <Form action={() => choose(password)} submit="Log in">
        <Field label="User name" autocomplete="username" readOnly value={name} onText={() => {}} />
        {namespace ? <Field label="Namespace" readOnly value={namespace} onText={() => {}} /> : null}
        <NewPasswordField label="Password" autofocus value={password} onText={setPassword} />
      </Form>
    </>
  );
}

function OneMoreStep({ waiting, done }: { waiting: Waiting; done: () => Promise<void> }): JSX.Element {
  return (
    <>
      <Title text="One more step" />
      <SecondFactor waiting={waiting} cancel={() => go("start")} done={done} />
    </>
  );
}

function NotValid(): JSX.Element {
  return (
    <>
      <Title text="This link no longer works" />
      <p>
        It was used or withdrawn, or has expired. If you have not used it, ask the sender for a new one immediately:
        somebody else may have chosen your password.
      </p>
      <p>
        <a href="#/">Log in</a>
      </p>
    </>
  );
}
