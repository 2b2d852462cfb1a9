import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { Card } from "../components/card";
import { Field } from "../components/field";
import { PageTitle } from "../components/page-title";
import { ShareLinkForm } from "./link-form";

/** Shares text that the user enters through a one-time link. */
export function ShareTextPage(): JSX.Element {
  const [text, setText] = useState("");
  return (
    <>
      <PageTitle text="Share" description="Send a password or a note with a one-time link." />
      <Card title="What do you want to share?">
        <ShareLinkForm getContent={() => ({ secret: text })} onCreated={() => setText("")}>
          <Field label="Secret" multiline required value={text} onValueChange={setText} />
        </ShareLinkForm>
      </Card>
    </>
  );
}
