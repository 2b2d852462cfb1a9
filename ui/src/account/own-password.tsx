import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { encoded, post } from "../api";
import { permissions } from "../may";
import { Card } from "../parts/card";
import { Check } from "../parts/check";
import { Field } from "../parts/field";
import { Form } from "../parts/form";
import { Loaded, useLoaded } from "../parts/loaded";
import { NewPasswordField } from "../parts/new-password-field";
import { say } from "../parts/toast";
import { type Login, passwordPath } from "../people/own-login";

interface Props {
  login: Login;
  changed: () => void;
}

/** People change their own password. */
export function OwnPassword({ login, changed }: Props): JSX.Element {
  const [old, setOld] = useState("");
  const [chosen, setChosen] = useState("");
  const [others, setOthers] = useState(true);
  const path = passwordPath(login);
  const may = useLoaded(() => permissions(path), []);
  const change = async (): Promise<void> => {
    await post(encoded(path), { password: old, new_password: chosen, keep_sessions: !others });
    setOld("");
    setChosen("");
    say("Your password is changed.");
    changed();
  };
  return (
    <Card title="Password">
      <Loaded of={may}>
        {(may) =>
          may(path, "update") ? (
            <Form action={change} submit="Change the password">
              <input
                type="text"
                class="unseen"
                autocomplete="username"
                readOnly
                tabIndex={-1}
                aria-hidden="true"
                value={login.name}
              />
              <Field
                label="Present password"
                type="password"
                autocomplete="current-password"
                required
                value={old}
                onText={setOld}
              />
              <NewPasswordField label="New password" value={chosen} onText={setChosen} />
              <Check label="Log out my other devices" checked={others} onChange={setOthers} />
            </Form>
          ) : (
            <p>
              You may not change your password yet. Whoever manages this server can allow it: with the button{" "}
              <strong>New password</strong>, on your page under <strong>People</strong>.
            </p>
          )
        }
      </Loaded>
    </Card>
  );
}
