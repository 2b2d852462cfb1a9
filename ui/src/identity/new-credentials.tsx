import { Copy } from "lucide-preact";
import type { JSX } from "preact";
import { remove } from "../api";
import { Button } from "../components/button";
import { copyToClipboard } from "../components/clipboard";
import { useShownOnce } from "../components/shown-once";
import { INVITATION_ROUTE, lookUpInvitation } from "../login/invitation";
import { LoopbackWarning, usePublicOrigin } from "../origin";
import { routeHref as place } from "../router";
import { session } from "../session";
import { type LinkOperations, OneTimeLinkDetails } from "../share/link";
import { verbatim } from "../translation";
import { TrustCaNotice } from "./trust-notice";
import { entityOperationPath, type User } from "./users-api";

/** The credentials to give to a new user, or to a user whose password was reset. */
export interface NewCredentials {
  user: User;
  /** Empty if there is an invitation instead. */
  password: string;
}

/** Return the operations that let `OneTimeLinkDetails` show, check and revoke a user's invitation. */
function invitationOperations({ entity_id: id, namespace }: User): LinkOperations {
  return {
    url: (origin, { token }) => `${origin}/ui/${place(INVITATION_ROUTE, token, namespace)}`.replace(/\/$/, ""),
    fetchState: async ({ token, expiresAt }) =>
      (await lookUpInvitation({ token, namespace }))
        ? "unopened"
        : expiresAt * 1000 <= Date.now()
          ? "expired"
          : "unknown", // It was accepted, replaced or revoked.
    revoke: async ({ token }) => {
      const pending = Boolean(await lookUpInvitation({ token, namespace }));
      if (pending) await remove(entityOperationPath(id, "invitation"));
      return pending;
    },
  };
}

/** Shows the invitation link or initial password that the administrator passes on to the user. */
export function NewCredentialsDisplay({
  user,
  password,
  onClose,
}: NewCredentials & { onClose: () => void }): JSX.Element {
  const { username: name, invitation } = user;
  const link = invitation && { token: invitation.token, expiresAt: Date.parse(invitation.expire_time) / 1000 };
  const origin = usePublicOrigin();
  const isLinkUnusable = Boolean(link && user.still_needed?.some(({ action }) => action === "enable"));
  useShownOnce(`Close this dialog? The ${link ? "link" : "password"} will not be shown again.`);
  const doneButton = <Button label="Done" onClick={onClose} />;
  if (isLinkUnusable) {
    return (
      <>
        <p>There is no link, because {verbatim(name)} is disabled. Select Enable, and then Reset password again.</p>
        {doneButton}
      </>
    );
  }
  if (link) {
    return (
      <>
        <TrustCaNotice />
        <OneTimeLinkDetails
          link={link}
          operations={invitationOperations(user)}
          effectText={`can log in as ${verbatim(name)}`}
        >
          {doneButton}
        </OneTimeLinkDetails>
      </>
    );
  }
  const { namespace } = session;
  const url = `${origin}/ui/${namespace && `?${new URLSearchParams({ namespace })}`}`;
  const text = `Address: ${url}\nUsername: ${name}\nPassword: ${password}`;
  return (
    <>
      <p>Send these credentials to the user. They must choose a new password when they first log in to the UI.</p>
      <pre>{text}</pre>
      <LoopbackWarning origin={origin} />
      <TrustCaNotice />
      <div class="buttons">
        <Button label="Copy" icon={Copy} kind="main" onClick={() => void copyToClipboard(text, "the credentials")} />
        {doneButton}
      </div>
    </>
  );
}
