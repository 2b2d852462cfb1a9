import { Pencil, UserRound } from "lucide-preact";
import type { JSX } from "preact";
import { get, listWithInfo, nullIfDenied } from "../api";
import { Card } from "../components/card";
import { DialogButton } from "../components/dialog-button";
import { ListItem } from "../components/list-item";
import { MAX_ROWS } from "../components/truncation-notice";
import { useQuery } from "../components/use-query";
import { type Entity, entityDisplayName, isGeneratedEntityName, isMachine } from "../identity/model";
import { ProfileCard } from "../identity/profile";
import { verbatim } from "../translation";
import type { Audience, Client } from "./clients-api";
import { detectPreset, NO_LOGIN, type Preset } from "./presets";

/** Return the users who may log in, among the first MAX_ROWS. Each needs a request, because lists omit metadata. */
async function fetchUsers(audience: Audience): Promise<{ users: Entity[]; isComplete: boolean }> {
  const { key_info: entities = {} } = await listWithInfo<Entity>("identity/entity/id");
  const ids = Object.entries(entities).flatMap(([id, entity]) => (isMachine(entity) ? [] : [id]));
  const users = await Promise.all(ids.slice(0, MAX_ROWS).map((id) => get<Entity>(`identity/entity/id/${id}`)));
  return {
    users: users
      .filter(({ disabled, group_ids }) => !disabled && (!audience || group_ids?.some((id) => audience.includes(id))))
      .sort((a, b) => entityDisplayName(a).localeCompare(entityDisplayName(b))),
    isComplete: ids.length <= MAX_ROWS,
  };
}

/** Describe what a user lacks for logging in to an application, or return "". */
function describeMissingClaims({ name, metadata }: Entity, preset: Preset): string {
  const needs = [
    ...(isGeneratedEntityName(name) ? ["a username"] : []),
    ...(metadata?.email || preset.worksWithoutEmail ? [] : ["an email address"]),
  ];
  return needs.length ? `Needs ${needs.join(" and ")}` : "";
}

/** Lists the users who may log in to an application but lack a claim that it needs, and lets the user add it. */
export function MissingClaims({ client, audience }: { client: Client; audience: Audience }): JSX.Element | null {
  const preset = client.protected_address ? NO_LOGIN : detectPreset(client.redirect_uris).preset;
  // The application's administrator may not be allowed to read users.
  const query = useQuery(() => nullIfDenied(fetchUsers(audience)), [audience]);
  if (!(client.standard_scopes || client.protected_address) || !query.value) return null;
  const incomplete = query.value.users.filter((user) => describeMissingClaims(user, preset));
  if (!incomplete.length && query.value.isComplete) return null;
  return (
    <Card title="Complete these users before they log in">
      <p>Otherwise, the application may reject their login, or give their account a generated name.</p>
      <ul class="list">
        {incomplete.map((user) => (
          <ListItem
            key={user.id}
            icon={UserRound}
            name={entityDisplayName(user)}
            subtitle={describeMissingClaims(user, preset)}
          >
            <DialogButton label={`Edit ${verbatim(entityDisplayName(user))}`} icon={Pencil} iconOnly>
              {(close) => <ProfileCard path={`identity/entity/id/${user.id}`} entity={user} onSaved={close} />}
            </DialogButton>
          </ListItem>
        ))}
      </ul>
      {query.value.isComplete ? null : <p class="quiet">Only the first {MAX_ROWS} users were checked.</p>}
    </Card>
  );
}
