import type { JSX } from "preact";
import { useEffect, useState } from "preact/hooks";
import { ApiError, ApprovalRequiredError, hasStatus } from "../api";
import { ApprovalNotice } from "../approvals/approval-notice";
import { type AclDecision, explainDenial } from "../denials";
import { errorText } from "../error-text";
import { AclExplanation } from "./acl-explanation";

/** Renders an error. For a 403 it explains the deciding ACL rule; for a pending approval it shows the approval link. */
export function ErrorMessage({ error }: { error?: Error | null }): JSX.Element | null {
  const [decision, setDecision] = useState<AclDecision | null>(null);
  useEffect(() => {
    setDecision(null);
    if (error instanceof ApiError && hasStatus(error, 403)) void explainDenial(error).then(setDecision);
  }, [error]);
  if (!error) return null;
  if (error instanceof ApprovalRequiredError) return <ApprovalNotice accessor={error.accessor} />;
  return (
    <div class="problem" role="alert">
      {decision && error instanceof ApiError ? (
        <>
          You do not have permission to {error.operation} <code>{error.path}</code>.{" "}
          <AclExplanation decision={decision} />
        </>
      ) : (
        errorText(error)
      )}
    </div>
  );
}
