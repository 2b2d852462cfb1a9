import { Copy } from "lucide-preact";
import type { JSX } from "preact";
import { Button } from "../components/button";
import { copyToClipboard } from "../components/clipboard";
import { Field } from "../components/field";
import { LoopbackWarning, usePublicOrigin } from "../origin";
import { routeHref } from "../router";
import { session } from "../session";

/** The page where others approve a request is `#/approve/ACCESSOR`. */
export const APPROVE_ROUTE = "approve";

/** Tells the user that a request needs approval, and shows the link to send to approvers. */
export function ApprovalNotice({ accessor }: { accessor: string }): JSX.Element {
  const origin = usePublicOrigin();
  const { namespace } = session;
  const query = namespace && `?${new URLSearchParams({ namespace })}`;
  const url = `${origin}/ui/${query}${routeHref(APPROVE_ROUTE, accessor)}`;
  return (
    <div class="card" role="alert">
      <p>
        <strong>This request requires approval.</strong> Send this link to an approver. After they approve the request,
        try again or open the link yourself.
      </p>
      <Field
        label="Link"
        readOnly
        value={url}
        onValueChange={() => {}}
        onFocus={(event) => event.currentTarget.select()}
      />
      <LoopbackWarning origin={origin} />
      <Button label="Copy link" icon={Copy} onClick={() => void copyToClipboard(url, "the link")} />
    </div>
  );
}
