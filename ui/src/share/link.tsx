import { Copy, Send } from "lucide-preact";
import type { ComponentChildren, JSX } from "preact";
import { OnlyHere, useOrigin } from "../origin";
import { Badge } from "../parts/badge";
import { Button } from "../parts/button";
import { copy } from "../parts/clipboard";
import { Field } from "../parts/field";
import { useLoaded, useRefresh } from "../parts/loaded";
import { More } from "../parts/more";
import { QrCode } from "../parts/qr-code";
import { say, sayFailure } from "../parts/toast";
import { moment } from "../parts/words";
import { address, look, type OneTime, open, type State } from "./one-time";

const SECONDS = 10;

const STATES: Record<State, [string, "good" | "soon" | undefined]> = {
  unopened: ["not opened yet", undefined],
  opened: ["opened", "good"],
  expired: ["expired", "soon"],
};

export interface LinkOperations {
  address: (origin: string, link: OneTime) => string;
  look: (link: OneTime) => Promise<State>;
  /** Returns whether the link was still unopened. */
  withdraw: (link: OneTime) => Promise<boolean>;
}

const WRAPPING: LinkOperations = { address, look, withdraw: async (link) => Boolean(await open(link)) };

interface Props {
  link: OneTime;
  /** For links that are not wrapping tokens. */
  operations?: LinkOperations;
  /** What the person who opens it first can do. */
  opens: string;
  /** Other buttons. */
  children: ComponentChildren;
}

/** A new link, for the person who sends it. */
export function Link({ link, operations = WRAPPING, opens, children }: Props): JSX.Element {
  const now = useLoaded(() => operations.look(link), []);
  useRefresh(now.reload, SECONDS);
  const origin = useOrigin();
  const text = operations.address(origin, link);
  const state = now.value ?? "unopened";
  const [words, kind] = STATES[state];
  const withdraw = async (): Promise<void> => {
    say((await operations.withdraw(link)) ? "The link does not work any more." : "The link was opened before.");
    now.reload();
  };
  return (
    <>
      <p>
        Send this link to one person. <strong>It works once</strong>, until {moment(new Date(link.ends * 1000))}.
        Whoever opens it first {opens}.
      </p>
      <Field label="Link" readOnly value={text} onText={() => {}} onFocus={(event) => event.currentTarget.select()} />
      <OnlyHere origin={origin} />
      <div class="buttons">
        <Button label="Copy the link" icon={Copy} kind="main" onClick={() => void copy(text, "the link")} />
        {navigator.share ? (
          <Button
            label="Send"
            icon={Send}
            onClick={() => void navigator.share({ url: text }).catch(() => {})} // the user has changed their mind
          />
        ) : null}
      </div>
      <More label="Show it as a QR code">
        <QrCode text={text} label="QR code of the link" />
      </More>
      <p role="status">
        This link is <Badge kind={kind}>{words}</Badge>
      </p>
      <div class="buttons">
        {state === "unopened" ? (
          <Button label="Withdraw the link" kind="danger" onClick={() => void withdraw().catch(sayFailure)} />
        ) : null}
        {children}
      </div>
    </>
  );
}
