import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { get } from "../api";
import { Card } from "../components/card";
import { Checkbox } from "../components/checkbox";
import { Field } from "../components/field";
import { Form } from "../components/form";
import { QueryResult } from "../components/query-result";
import { Select } from "../components/select";
import { Steps } from "../components/steps";
import { useQuery } from "../components/use-query";
import { NAME_FIELD, requireAbsent, useChanges } from "../guides/changes";
import { DoneButton } from "../guides/done-button";
import { parseAddress, parseProtectedAddress } from "./address";
import { AudienceFields } from "./audience-fields";
import { type Audience, type Client, clientPath, createApplication, type NewApplication } from "./clients-api";
import { Instructions } from "./instructions";
import { MissingClaims } from "./missing-claims";
import { NO_LOGIN, OTHER, type Preset, PRESETS, redirectUris } from "./presets";
import { ProtectionForm } from "./protection-form";

const STEPS = [
  ["Application", "Choose the application, and enter its address."],
  ["Users", "Choose who may log in to it."],
  ["Connect", "Copy the settings, and test the login."],
] as const;

/** Guides the user through registering an application as an OIDC client, and configuring the application. */
export function ApplicationGuide(): JSX.Element {
  const [application, setApplication] = useState<NewApplication | null>(null);
  const [audience, setAudience] = useState<Audience>([]);
  const [isCreated, setIsCreated] = useState(false);
  const changes = useChanges();
  const create = async (chosen: NewApplication): Promise<void> => {
    if (audience?.length === 0) throw new Error("Select at least one group.");
    await createApplication(changes, chosen, audience);
    setIsCreated(true);
  };
  return (
    <>
      <Steps steps={STEPS} current={isCreated ? 2 : application ? 1 : 0} />
      {/* The first form stays mounted, so that its input is still there after Back. */}
      <div hidden={Boolean(application)}>
        <Card title="Choose the application">
          <ApplicationForm onDone={setApplication} />
        </Card>
      </div>
      {!application ? null : isCreated ? (
        <LastStep name={application.name} audience={audience} />
      ) : (
        <Card title="Choose the users">
          <AudienceFields value={audience} onChange={setAudience}>
            {(fields) => (
              <Form
                action={() => create(application)}
                submitLabel="Add application"
                cancelLabel="Back"
                onCancel={() => setApplication(null)}
              >
                {fields}
              </Form>
            )}
          </AudienceFields>
        </Card>
      )}
    </>
  );
}

function ApplicationForm({ onDone }: { onDone: (application: NewApplication) => void }): JSX.Element {
  const [preset, setPreset] = useState(PRESETS[0] as Preset);
  const [editedName, setEditedName] = useState<string>();
  const [hasNoSecret, setHasNoSecret] = useState(false);
  const name = editedName ?? preset.name;
  const submit = async (fields: FormData): Promise<void> => {
    const parse = preset === NO_LOGIN ? parseProtectedAddress : parseAddress;
    const address = parse(String(fields.get("address")), preset.exampleAddress);
    const uris = preset === OTHER ? [String(fields.get("redirect_uri")).trim()] : redirectUris(preset, address);
    await requireAbsent(clientPath(name), `The application ${name}`);
    onDone({ name, preset, address, redirectUris: uris, isPublic: preset === OTHER && hasNoSecret });
  };
  return (
    <Form action={submit} submitLabel="Continue">
      <Select
        label="Application"
        value={preset.name}
        options={PRESETS.map((option) => [option.name, option.title])}
        onValueChange={(chosen) => setPreset(PRESETS.find((option) => option.name === chosen) ?? OTHER)}
      />
      <Field
        label={preset === NO_LOGIN ? "Name" : "Client ID"}
        hint="To choose what users see, select “Name and icon” on the application's page afterwards."
        value={name}
        onValueChange={setEditedName}
        {...NAME_FIELD}
      />
      <Field
        label="Address"
        name="address"
        hint={
          preset === NO_LOGIN
            ? "The URL at which users open the application. To protect many hosts, enter one such as https://*.home.lan."
            : "The URL at which users open the application."
        }
        placeholder={preset.exampleAddress}
        required
      />
      {preset === OTHER ? (
        <>
          <Field
            label="Redirect URI"
            name="redirect_uri"
            type="url"
            hint="The application's documentation may call this the callback URL."
            required
          />
          <Checkbox
            label="The application has no server that can keep a client secret (public client)"
            checked={hasNoSecret}
            onChange={setHasNoSecret}
          />
        </>
      ) : null}
    </Form>
  );
}

function LastStep({ name, audience }: { name: string; audience: Audience }): JSX.Element {
  const query = useQuery(() => get<Client>(clientPath(name)), [name]);
  return (
    <>
      <QueryResult query={query}>
        {(client) => (
          <>
            <MissingClaims client={client} audience={audience} />
            {client.protected_address ? <ProtectionForm name={name} client={client} /> : null}
            <Instructions name={name} client={client} />
          </>
        )}
      </QueryResult>
      <DoneButton />
    </>
  );
}
