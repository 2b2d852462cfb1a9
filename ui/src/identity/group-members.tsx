import type { JSX } from "preact";
import { get, post } from "../api";
import { Card } from "../components/card";
import { PolicyField } from "../components/policy-field";
import { SaveForm } from "../components/save-form";
import { useDraft } from "../components/use-draft";
import { verbatim } from "../translation";
import { type Holder, HolderChecklist } from "./holder-checklist";
import type { Group } from "./model";

interface Props {
  path: string;
  group: Group;
  /** The entities that the user may list. */
  entities: Holder[];
  mayChange: boolean;
}

const toFields = (group: Group): { policies: string[]; member_entity_ids: string[] } => ({
  policies: group.policies ?? [],
  member_entity_ids: group.member_entity_ids ?? [],
});

/** Shows a group's policies and members, and lets the user edit them if `mayChange`. */
export function GroupMembersCard({ path, group, entities, mayChange }: Props): JSX.Element {
  const saved = toFields(group);
  const draft = useDraft(saved, {
    read: async () => toFields(await get<Group>(path)),
    write: (changes) => post(path, changes),
    sets: ["policies", "member_entity_ids"],
  });
  const listed = new Set(entities.map(({ id }) => id));
  const unlisted = saved.member_entity_ids.filter((id) => !listed.has(id)).map((id) => ({ id, name: id }));
  const holders = [...entities, ...unlisted];
  if (!mayChange) {
    const members = holders.filter(({ id }) => saved.member_entity_ids.includes(id)).map(({ name }) => name);
    return (
      <p>
        Policies: {saved.policies.join(", ") || "none"}. Members: {verbatim(members.join(", ")) || "none"}.
      </p>
    );
  }
  return (
    <Card title="Permissions and members">
      <SaveForm action={draft.save}>
        <PolicyField {...draft.bind("policies")} hint="These policies apply to all members of the group." />
        {group.type === "external" ? null : (
          <HolderChecklist
            legend="Members"
            holders={holders}
            value={draft.values.member_entity_ids}
            onChange={(ids) => draft.set("member_entity_ids", ids)}
          />
        )}
      </SaveForm>
    </Card>
  );
}
