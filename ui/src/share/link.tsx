import { Copy, Send } from "lucide-preact";
import type { ComponentChildren, JSX } from "preact";
import { useState } from "preact/hooks";
import { Badge } from "../components/badge";
import { Button } from "../components/button";
import { copyToClipboard } from "../components/clipboard";
import { Collapsible } from "../components/collapsible";
import { Field } from "../components/field";
import { QrCode } from "../components/qr-code";
import { usePolling, useQuery } from "../components/use-query";
import { showErrorToast, showToast } from "../components/toast";
import { formatDateTime } from "../format";
import { LoopbackWarning, usePublicOrigin } from "../origin";
import {
  fetchLinkState,
  type LinkState,
  type OneTimeLink,
  oneTimeLinkUrl,
  revokeSentLink,
  unwrapLink,
} from "./one-time-link";

export const POLL_INTERVAL_SECONDS = 10;

const stopPolling = (): void => {};

const STATE_BADGES: Record<LinkState, [string, "good" | "soon" | undefined]> = {
  unopened: ["not opened yet", undefined],
  opened: ["opened", "good"],
  expired: ["expired", "soon"],
  revoked: ["revoked", undefined],
  unknown: ["no longer works", undefined],
};

export function LinkStateBadge({ state }: { state: LinkState }): JSX.Element {
  const [label, kind] = STATE_BADGES[state];
  return <Badge kind={kind}>{label}</Badge>;
}

/** Describe the result of an attempt to revoke a link, given its state afterwards. */
export function describeRevocation(state: LinkState): string {
  if (state === "revoked") return "Link revoked.";
  if (state === "opened") return "The link had already been opened.";
  return state === "expired" ? "The link had already expired." : "The link had already stopped working.";
}

export interface LinkOperations {
  url: (origin: string, link: OneTimeLink) => string;
  fetchState: (link: OneTimeLink) => Promise<LinkState>;
  /** Returns whether the link was still unopened. */
  revoke: (link: OneTimeLink) => Promise<boolean>;
}

const WRAPPING_TOKEN_OPERATIONS: LinkOperations = {
  url: oneTimeLinkUrl,
  fetchState: fetchLinkState,
  revoke: async (link) =>
    link.accessor ? (await revokeSentLink(link.accessor)) === "revoked" : Boolean(await unwrapLink(link)),
};

interface Props {
  link: OneTimeLink;
  /** Defaults to the operations for a wrapping token. */
  operations?: LinkOperations;
  /** Completes the sentence that says what the first person to open the link can do. */
  effectText: string;
  onRevoked?: () => void;
  /** Additional buttons. */
  children: ComponentChildren;
}

/** Shows a new one-time link to its sender, polls whether it has been opened, and offers to revoke it. */
export function OneTimeLinkDetails({
  link,
  operations = WRAPPING_TOKEN_OPERATIONS,
  effectText,
  onRevoked,
  children,
}: Props): JSX.Element {
  const [revokedToken, setRevokedToken] = useState("");
  // eslint-disable-next-line react-hooks/exhaustive-deps -- The operations follow from the link, and are new on each render.
  const stateQuery = useQuery(() => operations.fetchState(link), [link]);
  // Any other state is final, and an opened invitation would look expired later.
  const canChange = (stateQuery.value ?? "unopened") === "unopened";
  usePolling(canChange ? stateQuery.reload : stopPolling, POLL_INTERVAL_SECONDS);
  const origin = usePublicOrigin();
  const url = operations.url(origin, link);
  const state = revokedToken === link.token ? "revoked" : stateQuery.error ? undefined : stateQuery.value;
  const revoke = async (): Promise<void> => {
    const newState = (await operations.revoke(link)) ? "revoked" : await operations.fetchState(link);
    if (newState === "revoked") setRevokedToken(link.token);
    showToast(describeRevocation(newState));
    stateQuery.reload();
    onRevoked?.();
  };
  return (
    <>
      <p>
        Send the link below to one person. <strong>It works only once</strong> and expires on{" "}
        {formatDateTime(new Date(link.expiresAt * 1000))}. The first person to open it {effectText}.
      </p>
      <Field
        label="Link"
        readOnly
        value={url}
        onValueChange={() => {}}
        onFocus={(event) => event.currentTarget.select()}
      />
      <LoopbackWarning origin={origin} />
      <div class="buttons">
        <Button label="Copy link" icon={Copy} kind="main" onClick={() => void copyToClipboard(url, "the link")} />
        {navigator.share ? (
          <Button
            label="Send"
            icon={Send}
            onClick={() => void navigator.share({ url }).catch(() => {})} // the user cancelled
          />
        ) : null}
      </div>
      <Collapsible label="Show QR code">
        <QrCode text={url} label="QR code of the link" />
      </Collapsible>
      <p role="status">
        Link status:{" "}
        {state ? <LinkStateBadge state={state} /> : stateQuery.error ? "could not be checked" : "checking…"}
      </p>
      <div class="buttons">
        {!state || state === "unopened" ? (
          <Button label="Revoke link" kind="danger" onClick={() => void revoke().catch(showErrorToast)} />
        ) : null}
        {children}
      </div>
    </>
  );
}
