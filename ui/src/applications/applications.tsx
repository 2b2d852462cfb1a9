import { AppWindow, Image, Pencil } from "lucide-preact";
import type { JSX } from "preact";
import { get, listWithInfo } from "../api";
import { fetchCapabilities } from "../capabilities";
import { Breadcrumbs } from "../components/breadcrumbs";
import { Card } from "../components/card";
import { ConfirmButton } from "../components/confirm-button";
import { DialogButton } from "../components/dialog-button";
import { EmptyState } from "../components/empty-state";
import { ListItem } from "../components/list-item";
import { PageTitle } from "../components/page-title";
import { QueryResult } from "../components/query-result";
import { SaveForm } from "../components/save-form";
import { SearchableList } from "../components/searchable-list";
import { useDraft } from "../components/use-draft";
import { useQuery } from "../components/use-query";
import { useChanges } from "../guides/changes";
import { GUIDES_ROUTE } from "../guides/guide";
import { leaveDeletedObject, routeHref } from "../router";
import { verbatim } from "../translation";
import { addressOf } from "./address";
import { AddressForm, ProtectedAddressForm } from "./address-form";
import { AppearanceForm } from "./appearance-form";
import { AudienceFields } from "./audience-fields";
import {
  APPLICATIONS_ROUTE,
  type Audience,
  type Client,
  clientPath,
  CLIENTS_PATH,
  deleteApplication,
  fetchAudience,
  saveAudience,
} from "./clients-api";
import { Instructions } from "./instructions";
import { MissingClaims } from "./missing-claims";
import { ProtectionForm } from "./protection-form";

/** Lists the applications that log in through this server. */
export function ApplicationsPage(): JSX.Element {
  const query = useQuery(() => listWithInfo<Client>(CLIENTS_PATH), []);
  return (
    <>
      <PageTitle text="OIDC applications" description="Users log in to these applications with their Caveau account.">
        <a class="button main" href={routeHref(GUIDES_ROUTE, "application")}>
          Add an application
        </a>
      </PageTitle>
      <QueryResult query={query}>
        {({ keys, key_info: clients }) =>
          keys.length ? (
            <SearchableList
              items={keys}
              label="Search applications"
              textOf={(name) => `${name} ${clients?.[name]?.display_name ?? ""}`}
            >
              {(matches) => (
                <ul class="list">
                  {matches.map((name) => (
                    <ListItem
                      key={name}
                      icon={AppWindow}
                      name={clients?.[name]?.display_name ?? name}
                      subtitle={clients?.[name] && (addressOf(clients[name]) || clients[name].redirect_uris.at(-1))}
                      href={routeHref(APPLICATIONS_ROUTE, name)}
                    />
                  ))}
                </ul>
              )}
            </SearchableList>
          ) : (
            <EmptyState
              icon={AppWindow}
              title="No applications yet"
              text="Any application that supports OpenID Connect (OIDC) can use Caveau for single sign-on. With a reverse proxy, so can one that has no login."
            />
          )
        }
      </QueryResult>
    </>
  );
}

/** Shows an application's settings and who may log in to it. `path` is the name of its client. */
export function ApplicationPage({ path: name }: { path: string }): JSX.Element {
  const path = `${CLIENTS_PATH}/${name}`;
  const query = useQuery(async () => {
    const client = await get<Client>(clientPath(name));
    return { client, audience: await fetchAudience(name, client), may: await fetchCapabilities(path) };
  }, [name, path]);
  const loaded = query.value;
  return (
    <>
      <Breadcrumbs links={[[routeHref(APPLICATIONS_ROUTE), "OIDC applications"]]} />
      <PageTitle text={verbatim(loaded?.client.display_name ?? name)} description={loaded && addressOf(loaded.client)}>
        {loaded?.may(path, "update") ? (
          <>
            <DialogButton label="Name and icon" icon={Image}>
              {(close) => <AppearanceForm name={name} client={loaded.client} onClose={close} />}
            </DialogButton>
            <DialogButton label="Change address" icon={Pencil}>
              {(close) => {
                const Editor = loaded.client.protected_address ? ProtectedAddressForm : AddressForm;
                return <Editor name={name} client={loaded.client} onClose={close} />;
              }}
            </DialogButton>
          </>
        ) : null}
      </PageTitle>
      <QueryResult query={query}>
        {({ client, audience, may }) => (
          <>
            <Card title="Users">
              {audience !== undefined && may(path, "update") ? (
                <AudienceForm name={name} saved={audience} />
              ) : (
                <p>Assignments: {client.assignments.join(", ") || "none"}</p>
              )}
            </Card>
            {audience === undefined ? null : <MissingClaims client={client} audience={audience} />}
            {client.protected_address && may(path, "update") ? <ProtectionForm name={name} client={client} /> : null}
            <Instructions name={name} client={client} />
            {may(path, "delete") ? (
              <ConfirmButton
                label="Delete application"
                question={`Delete ${verbatim(name)}? Users can then no longer log in to it, and its refresh tokens stop working.`}
                action={() => deleteApplication(name, client).then(() => leaveDeletedObject(APPLICATIONS_ROUTE))}
              />
            ) : null}
          </>
        )}
      </QueryResult>
    </>
  );
}

const toFields = (audience: Audience): { isOpen: boolean; groups: string[] } => ({
  isOpen: !audience,
  groups: audience ?? [],
});

function AudienceForm({ name, saved }: { name: string; saved: Audience }): JSX.Element {
  const changes = useChanges();
  const fetchCurrent = async (): Promise<Audience> => {
    const audience = await fetchAudience(name, await get<Client>(clientPath(name)));
    if (audience === undefined)
      throw new Error("Someone else has changed the application's assignments. Reload the page.");
    return audience;
  };
  const draft = useDraft(toFields(saved), {
    read: async () => toFields(await fetchCurrent()),
    write: async (edited, { isOpen, groups }) => {
      if (isOpen && !edited.isOpen)
        throw new Error("Someone else has opened this application to everyone, so nothing was saved. Reload the page.");
      await saveAudience(changes, name, await fetchCurrent(), isOpen ? null : groups);
    },
    sets: ["groups"],
  });
  const { isOpen, groups } = draft.values;
  const setAudience = (audience: Audience): void => {
    if (audience && !isOpen) draft.set("groups", audience);
    else draft.set("isOpen", !audience);
  };
  return (
    <AudienceFields value={isOpen ? null : groups} onChange={setAudience}>
      {(fields) => <SaveForm action={draft.save}>{fields}</SaveForm>}
    </AudienceFields>
  );
}
