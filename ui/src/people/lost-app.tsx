import { Smartphone } from "lucide-preact";
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { post } from "../api";
import { permissions } from "../may";
import { Button } from "../parts/button";
import { Form } from "../parts/form";
import { useLoaded } from "../parts/loaded";
import { Opener } from "../parts/opener";
import { say } from "../parts/toast";
import { useUnsaved } from "../place";
import { AppKey, type Key } from "./app-key";
import { operationPath } from "./login";
import { called, type Entity } from "./records";

interface Props {
  entity: Entity;
  loggedOut: () => void;
}

/** A button that removes a person's authenticator and revokes their sessions, however they log in. */
export function LostApp(props: Props): JSX.Element | null {
  const path = operationPath(props.entity.id, "lost-phone");
  const possible = useLoaded(async () => (await permissions(path))(path, "update"), []).value;
  return possible ? (
    <Opener label="Lost phone" icon={Smartphone}>
      {(close) => <LostPhone {...props} close={close} />}
    </Opener>
  ) : null;
}

function LostPhone({ entity, loggedOut, close }: Props & { close: () => void }): JSX.Element {
  const [keys, setKeys] = useState<Key[]>([]);
  const name = called(entity);
  const reset = async (): Promise<void> => {
    const { new_keys: created } = await post<{ new_keys: Key[] }>(operationPath(entity.id, "lost-phone"));
    loggedOut();
    if (created.length) return setKeys(created);
    say(`${name} is logged out, and their authenticator is removed.`);
    close();
  };
  if (keys.length) return <NewApp name={name} keys={keys} close={close} />;
  return (
    <Form action={reset} submit="Remove and log out" cancel={close}>
      <p>
        This removes the authenticator of {name}, and logs them out on all devices. If their password is saved on the
        phone, also give them a new password.
      </p>
    </Form>
  );
}

function NewApp({ name, keys, close }: { name: string; keys: Key[]; close: () => void }): JSX.Element {
  useUnsaved(true, "Close this? The key is not shown again.");
  return (
    <>
      <p>
        The old authenticator is removed. Logins of {name} always need a code: let {name} scan this with another app.
      </p>
      {keys.map((each) => (
        <AppKey key={each.url} of={each} />
      ))}
      <Button label="Done" kind="main" onClick={close} />
    </>
  );
}
