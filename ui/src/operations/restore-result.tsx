import type { JSX } from "preact";
import { Button } from "../components/button";
import { useHeldPage } from "../components/shown-once";
import { WarningList } from "../components/warning-list";
import { formatDateTime } from "../format";

interface Props {
  /** When the snapshot was taken, if that is known. */
  time: string | null;
  /** The server's warnings about what the restore has undone. */
  effects: string[];
  /** Called before the whole UI is loaded again. */
  onContinue?: () => void;
}

/** Shows the result of a restore. That has ended the session if the snapshot is older than the login. */
export function RestoreResult({ time, effects, onContinue }: Props): JSX.Element {
  useHeldPage(true);
  const leave = (): void => {
    onContinue?.();
    location.reload();
  };
  return (
    <>
      <p role="status">
        The server has been restored to the snapshot{time ? ` from ${formatDateTime(time)}` : ""}. You may have to log
        in again, using the password you had when the snapshot was taken.
      </p>
      <p>
        Any access that was revoked after that time is valid again. Revoke those users, tokens and certificates once
        more.
      </p>
      <WarningList warnings={effects} />
      <div class="buttons">
        <Button label="Continue" kind="main" onClick={leave} />
      </div>
    </>
  );
}
