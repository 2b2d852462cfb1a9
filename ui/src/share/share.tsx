import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { Card } from "../components/card";
import { Field } from "../components/field";
import { PageTitle } from "../components/page-title";
import { ShareLinkForm } from "./link-form";
import { SentLinksCard, useSentLinks } from "./sent-links";

/** Shares text that the user enters through a one-time link, and lists the links that they have sent. */
export function ShareTextPage(): JSX.Element {
  const [text, setText] = useState("");
  const sentLinks = useSentLinks();
  const handleCreated = (): void => {
    setText("");
    sentLinks.reload();
  };
  return (
    <>
      <PageTitle text="Share" description="Send a password or a note with a one-time link." />
      <Card title="What do you want to share?">
        <ShareLinkForm
          getContent={() => ({ secret: text })}
          name=""
          onCreated={handleCreated}
          onRevoked={sentLinks.reload}
        >
          <Field label="Secret" multiline required value={text} onValueChange={setText} />
        </ShareLinkForm>
      </Card>
      <SentLinksCard query={sentLinks} />
    </>
  );
}
