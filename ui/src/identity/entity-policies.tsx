import type { JSX } from "preact";
import { get, post } from "../api";
import { Card } from "../components/card";
import { PolicyField } from "../components/policy-field";
import { SaveForm } from "../components/save-form";
import { useDraft } from "../components/use-draft";
import type { Entity } from "./model";

interface Props {
  path: string;
  entity: Entity;
  mayChange: boolean;
}

const toFields = ({ policies }: Entity): { policies: string[] } => ({ policies: policies ?? [] });

/** Shows an entity's policies. If `mayChange`, lets the user edit them. */
export function EntityPoliciesCard({ path, entity, mayChange }: Props): JSX.Element {
  const draft = useDraft(toFields(entity), {
    read: async () => toFields(await get<Entity>(path)),
    write: (changes) => post(path, changes),
    sets: ["policies"],
  });
  return (
    <Card title="Permissions">
      {mayChange ? (
        <SaveForm action={draft.save}>
          <PolicyField
            {...draft.bind("policies")}
            hint="These policies apply to every login of this entity, in addition to the policies from the auth method."
          />
        </SaveForm>
      ) : (
        <p>Policies: {entity.policies?.join(", ") || "none"}</p>
      )}
    </Card>
  );
}
