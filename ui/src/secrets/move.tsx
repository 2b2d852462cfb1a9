import { CopyPlus, FolderInput } from "lucide-preact";
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { apiRequest } from "../api";
import { DialogButton } from "../components/dialog-button";
import { Field } from "../components/field";
import { Form } from "../components/form";
import { useQuery } from "../components/use-query";
import { showToast } from "../components/toast";
import { WarningList } from "../components/warning-list";
import { navigate } from "../router";
import { serverText, verbatim } from "../translation";
import { findWritableLocations, formatLocation } from "./accessible-paths";
import { AffectedProjects } from "./affected-projects";
import { moveFavourites } from "./favourites";
import { listKvMounts, toKvMount } from "./kv";

interface Props {
  /** The path of a secret or folder, including its mount. A folder's ends in a slash. */
  path: string;
  /** Whether the token may delete the source. If not, only copying is offered. */
  mayRemove: boolean;
  /** Whether the token may create secrets in the same folder. */
  mayCreate: boolean;
  /** Called after a move or copy. */
  onChanged: () => void;
}

/** Renders a button that moves, renames or copies a secret or folder, if the token has a writable destination. */
export function MoveButton({ path, mayRemove, mayCreate, onChanged }: Props): JSX.Element | null {
  const sourcePath = path.replace(/\/$/, "");
  const name = sourcePath.split("/").pop() ?? "";
  const suggested = useQuery(async () => {
    const [location] = mayCreate ? [] : await findWritableLocations((await listKvMounts()).map(toKvMount));
    return mayCreate ? sourcePath : location && `${formatLocation(location)}/${name}`;
  }, [mayCreate]).value;
  if (!suggested) return null;
  const isFolder = path.endsWith("/");
  const actionLabel = !mayRemove ? "Copy" : mayCreate ? "Move, rename or copy" : "Move or copy";
  return (
    <DialogButton
      label={isFolder ? `${actionLabel} ${verbatim(name)}` : actionLabel}
      heading={actionLabel}
      icon={mayRemove ? FolderInput : CopyPlus}
      iconOnly={isFolder}
    >
      {(close) => (
        <MoveForm path={path} suggested={suggested} mayMove={mayRemove} onChanged={onChanged} onClose={close} />
      )}
    </DialogButton>
  );
}

interface MoveFormProps extends Pick<Props, "path" | "onChanged"> {
  suggested: string;
  mayMove: boolean;
  onClose: () => void;
}

/**
 * Asks for the destination, moves or copies the secret or folder, and navigates there. A move that changes someone's
 * access must be confirmed, and every move can be undone.
 */
function MoveForm({ path, suggested, mayMove, onChanged, onClose }: MoveFormProps): JSX.Element {
  const isFolder = path.endsWith("/");
  const sourcePath = path.replace(/\/$/, "");
  const [input, setInput] = useState(suggested);
  const [preview, setPreview] = useState<{ destination: string; warnings: string[] } | null>(null);
  /** Return the destination path. A secret keeps its name if the input ends in a slash. */
  const to = (): string => {
    const trimmed = input.trim().replace(/^\/+/, "");
    return isFolder ? trimmed.replace(/\/+$/, "") : trimmed.replace(/\/$/, `/${sourcePath.split("/").pop()}`);
  };
  const shownWarnings = preview?.destination === to() ? preview.warnings : [];
  const openDestination = (destination: string): void => {
    onClose();
    navigate("secrets", isFolder ? `${destination}/` : destination);
    onChanged();
  };
  const move = async (from: string, to: string): Promise<string[]> => {
    const { warnings } = await apiRequest("POST", "sys/move", { from, to });
    await moveFavourites(from, to);
    openDestination(to);
    return warnings;
  };
  const copy = async (): Promise<void> => {
    const { warnings } = await apiRequest("POST", "sys/copy", { from: sourcePath, to: to() });
    showToast([`Copied to ${verbatim(to())}.`, ...warnings.map(serverText)].join(" "));
    openDestination(to());
  };
  const moveWithUndo = async (): Promise<void> => {
    const destination = to();
    if (!shownWarnings.length) {
      const { warnings } = await apiRequest("POST", "sys/move", { from: sourcePath, to: destination, dry_run: true });
      if (warnings.length) return setPreview({ destination, warnings });
    }
    const warnings = await move(sourcePath, destination);
    showToast([`Moved to ${verbatim(destination)}.`, ...warnings.map(serverText)].join(" "), () =>
      move(destination, sourcePath),
    );
  };
  return (
    <Form
      submitLabel={!mayMove ? "Copy" : shownWarnings.length ? "Move anyway" : "Move"}
      action={mayMove ? moveWithUndo : copy}
      onCancel={onClose}
      extraActions={mayMove ? [{ label: "Copy instead", icon: CopyPlus, action: copy }] : []}
    >
      <Field
        label="New path"
        required
        autofocus
        value={input}
        onValueChange={setInput}
        hint="Start the path with the name of a mount. All versions and notes are included."
      />
      <WarningList warnings={shownWarnings} />
      {mayMove ? (
        <AffectedProjects paths={[path]} action="move" />
      ) : (
        <p class="quiet">You cannot move or rename this item, because you do not have permission to delete it.</p>
      )}
    </Form>
  );
}
