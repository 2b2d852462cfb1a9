import { Copy, Send } from "lucide-preact";
import type { ComponentChildren, JSX } from "preact";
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
import { fetchLinkState, type LinkState, type OneTimeLink, oneTimeLinkUrl, unwrapLink } from "./one-time-link";

const POLL_INTERVAL_SECONDS = 10;

const STATE_BADGES: Record<LinkState, [string, "good" | "soon" | undefined]> = {
  unopened: ["not opened yet", undefined],
  opened: ["opened", "good"],
  expired: ["expired", "soon"],
};

export interface LinkOperations {
  url: (origin: string, link: OneTimeLink) => string;
  fetchState: (link: OneTimeLink) => Promise<LinkState>;
  /** Returns whether the link was still unopened. */
  revoke: (link: OneTimeLink) => Promise<boolean>;
}

const WRAPPING_TOKEN_OPERATIONS: LinkOperations = {
  url: oneTimeLinkUrl,
  fetchState: fetchLinkState,
  revoke: async (link) => Boolean(await unwrapLink(link)),
};

interface Props {
  link: OneTimeLink;
  /** Defaults to the operations for a wrapping token. */
  operations?: LinkOperations;
  /** Completes the sentence that says what the first person to open the link can do. */
  effectText: string;
  /** Additional buttons. */
  children: ComponentChildren;
}

/** Shows a new one-time link to its sender, polls whether it has been opened, and offers to revoke it. */
export function OneTimeLinkDetails({
  link,
  operations = WRAPPING_TOKEN_OPERATIONS,
  effectText,
  children,
}: Props): JSX.Element {
  const stateQuery = useQuery(() => operations.fetchState(link), []);
  usePolling(stateQuery.reload, POLL_INTERVAL_SECONDS);
  const origin = usePublicOrigin();
  const url = operations.url(origin, link);
  const state = stateQuery.value ?? "unopened";
  const [stateLabel, kind] = STATE_BADGES[state];
  const revoke = async (): Promise<void> => {
    showToast((await operations.revoke(link)) ? "Link revoked." : "The link had already been opened.");
    stateQuery.reload();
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
        Link status: <Badge kind={kind}>{stateLabel}</Badge>
      </p>
      <div class="buttons">
        {state === "unopened" ? (
          <Button label="Revoke link" kind="danger" onClick={() => void revoke().catch(showErrorToast)} />
        ) : null}
        {children}
      </div>
    </>
  );
}
