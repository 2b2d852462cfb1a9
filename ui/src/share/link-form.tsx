import type { ComponentChildren, JSX } from "preact";
import { useState } from "preact/hooks";
import type { Data } from "../api";
import { Button } from "../components/button";
import { Form } from "../components/form";
import { Select } from "../components/select";
import { useHeldPage } from "../components/shown-once";
import { OneTimeLinkDetails } from "./link";
import { createOneTimeLink, type OneTimeLink } from "./one-time-link";

const LIFETIMES = [
  ["1h", "1 hour"],
  ["24h", "1 day"],
  ["168h", "1 week"],
  ["720h", "30 days"],
] as const;

interface Props {
  /** Returns the data to share. Throws if there is none. */
  getContent: () => Data | Promise<Data>;
  /** What the list of sent links calls it. */
  name: string;
  onCreated?: () => void;
  onRevoked?: () => void;
  children: ComponentChildren;
}

/** Renders a form that wraps data in a one-time link, and then shows the link. */
export function ShareLinkForm({ getContent, name, onCreated, onRevoked, children }: Props): JSX.Element {
  const [lifetime, setLifetime] = useState("24h");
  const [link, setLink] = useState<OneTimeLink | null>(null);
  useHeldPage(Boolean(link));
  const create = async (): Promise<void> => {
    setLink(await createOneTimeLink(await getContent(), lifetime, name));
    onCreated?.();
  };
  if (link) {
    return (
      <OneTimeLinkDetails link={link} effectText="can view the secret" onRevoked={onRevoked}>
        <Button label="Share something else" onClick={() => setLink(null)} />
      </OneTimeLinkDetails>
    );
  }
  return (
    <Form submitLabel="Create link" action={create}>
      {children}
      <Select label="Link expires after" value={lifetime} options={LIFETIMES} onValueChange={setLifetime} />
    </Form>
  );
}
