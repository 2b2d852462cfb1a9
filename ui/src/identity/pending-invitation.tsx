import type { JSX } from "preact";
import { get, nullOnStatus, remove } from "../api";
import { ConfirmButton } from "../components/confirm-button";
import { requireUnchanged } from "../components/unchanged";
import { useQuery } from "../components/use-query";
import { formatDateTime } from "../format";
import { entityOperationPath } from "./users-api";

/** Shows a user's invitation while it can be accepted, with a button that revokes it. */
export function PendingInvitation({ entityId }: { entityId: string }): JSX.Element | null {
  const path = entityOperationPath(entityId, "invitation");
  // During an upgrade, the active node may respond with 405.
  const query = useQuery(() => nullOnStatus(get<{ expire_time: string }>(path), 403, 404, 405), [path]);
  const revoke = async (): Promise<void> => {
    await requireUnchanged(query.value, get<{ expire_time: string }>(path));
    await remove(path);
  };
  return query.value ? (
    <div class="offer">
      <p>This user has not accepted their invitation yet. It expires on {formatDateTime(query.value.expire_time)}.</p>
      <ConfirmButton
        label="Revoke invitation"
        question="Revoke this invitation? Its link stops working. To get a new link, select Reset password."
        action={revoke}
      />
    </div>
  ) : null;
}
