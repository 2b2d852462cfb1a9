import { Copy } from "lucide-preact";
import type { JSX } from "preact";
import { Button } from "../parts/button";
import { copy } from "../parts/clipboard";
import { OnlyHere, useOrigin } from "../origin";
import { link as place, useUnsaved } from "../place";
import { FirstVisit } from "./first-visit";
import { remove } from "../api";
import { INVITATION, lookUp } from "../login/invitation";
import { Link, type LinkOperations } from "../share/link";
import { session } from "../session";
import { operationPath, type User } from "./login";

/** What to give to a person with a new password. */
export interface Handover {
  user: User;
  /** Empty if there is an invitation instead. */
  password: string;
}

function invitationOperations({ entity_id: id, namespace }: User): LinkOperations {
  return {
    address: (origin, { token }) => `${origin}/ui/${place(INVITATION, token, namespace)}`.replace(/\/$/, ""),
    look: async ({ token, ends }) =>
      (await lookUp({ token, namespace })) ? "unopened" : ends * 1000 <= Date.now() ? "expired" : "opened",
    withdraw: async ({ token }) => {
      const pending = Boolean(await lookUp({ token, namespace }));
      if (pending) await remove(operationPath(id, "invitation"));
      return pending;
    },
  };
}

export function Handed({ user, password, close }: Handover & { close: () => void }): JSX.Element {
  const { username: name, invitation } = user;
  const link = invitation && { token: invitation.token, ends: Date.parse(invitation.expire_time) / 1000 };
  const origin = useOrigin();
  useUnsaved(true, `Close this? The ${link ? "link" : "password"} is not shown again.`);
  const done = <Button label="Done" onClick={close} />;
  if (link) {
    return (
      <>
        <Link link={link} operations={invitationOperations(user)} opens={`chooses the password of ${name}`}>
          {done}
        </Link>
        <FirstVisit />
      </>
    );
  }
  const { namespace } = session;
  const address = `${origin}/ui/${namespace && `?${new URLSearchParams({ namespace })}`}`;
  const card = `Address: ${address}\nUser name: ${name}\nPassword: ${password}`;
  return (
    <>
      <p>Give them this. When they log in here, they have to choose another password.</p>
      <pre>{card}</pre>
      <OnlyHere origin={origin} />
      <FirstVisit />
      <div class="buttons">
        <Button label="Copy" icon={Copy} kind="main" onClick={() => void copy(card, "the login")} />
        {done}
      </div>
    </>
  );
}
