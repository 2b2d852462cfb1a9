import { X } from "lucide-preact";
import type { JSX } from "preact";
import { DialogButton } from "../components/dialog-button";
import { Form } from "../components/form";
import { verbatim } from "../translation";
import { GrantWarnings } from "./grant-warnings";
import { describeLevel, type GrantWithHolder, isSecretPath, previewGrantRemoval, removeGrant } from "./grants-api";

interface Props {
  grant: GrantWithHolder;
  /** The name of its holder. */
  name: string;
}

/** Renders a button that removes a grant after a confirmation, since it may cover more than the page shows. */
export function RemoveGrantButton({ grant: { kind, id, path, level }, name }: Props): JSX.Element {
  const holder = `identity/${kind}/id/${id}`;
  return (
    <DialogButton
      label={`Remove the access of ${name} to ${verbatim(path)}`}
      heading="Remove access"
      icon={X}
      iconOnly
      caption="Remove"
    >
      {(close) => (
        <Form
          submitLabel="Remove access"
          danger
          action={() => removeGrant(holder, path, level).then(close)}
          onCancel={close}
        >
          <p>
            Remove the {describeLevel(level)} access of {name} to {isSecretPath(path) ? "the secret" : "everything in"}{" "}
            {verbatim(path)}?
          </p>
          <GrantWarnings dryRun={() => previewGrantRemoval(holder, path)} inputs={[holder, path]} />
        </Form>
      )}
    </DialogButton>
  );
}
