import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { post } from "../api";
import { Card } from "../components/card";
import { PolicyField } from "../components/policy-field";
import { SaveForm } from "../components/save-form";
import { parseNameList } from "../format";
import type { Entity } from "./model";

interface Props {
  path: string;
  entity: Entity;
  mayChange: boolean;
}

/** Shows an entity's policies. If `mayChange`, lets the user edit them. */
export function EntityPoliciesCard({ path, entity, mayChange }: Props): JSX.Element {
  // Undefined until edited, and only sent then, so that concurrent changes are not overwritten.
  const [policies, setPolicies] = useState<string>();
  const savedPolicies = entity.policies ?? [];
  const save = async (): Promise<void> => {
    await post(path, {
      policies: policies === undefined ? undefined : parseNameList(policies, savedPolicies),
    });
  };
  return (
    <Card title="Permissions">
      {mayChange ? (
        <SaveForm action={save}>
          <PolicyField
            value={policies ?? savedPolicies.join(", ")}
            onValueChange={setPolicies}
            hint="These policies apply to every login of this entity, in addition to the policies from the auth method."
          />
        </SaveForm>
      ) : (
        <p>Policies: {savedPolicies.join(", ") || "none"}</p>
      )}
    </Card>
  );
}
