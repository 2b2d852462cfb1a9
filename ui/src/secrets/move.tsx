import { CopyPlus, FolderInput } from "lucide-preact";
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { ALL_WARNINGS, apiRequest, listKeys, nullIfDenied, post } from "../api";
import { DialogButton } from "../components/dialog-button";
import { Field } from "../components/field";
import { Form } from "../components/form";
import { useQuery } from "../components/use-query";
import { showToast } from "../components/toast";
import { WarningList } from "../components/warning-list";
import { navigate } from "../router";
import { verbatim } from "../translation";
import { findWritableLocations, folderOf, formatLocation } from "./accessible-paths";
import { AffectedProjects } from "./affected-projects";
import { moveFavourites } from "./favourites";
import { listKvMounts, parseSecretPath, toKvMount } from "./kv";

interface Props {
  /** The path of a secret or folder, including its mount. A folder's ends in a slash. */
  path: string;
  /** Whether the token may delete the source. If not, only copying is offered. */
  mayRemove: boolean;
  /** Whether the token may create secrets in the same folder. */
  mayCreate: boolean;
}

/** Renders a button that moves, renames or copies a secret or folder, if the token has a writable destination. */
export function MoveButton({ path, mayRemove, mayCreate }: Props): JSX.Element | null {
  const sourcePath = path.replace(/\/$/, "");
  const name = sourcePath.split("/").pop() ?? "";
  const suggested = useQuery(async () => {
    const [location] = mayCreate ? [] : await findWritableLocations((await listKvMounts()).map(toKvMount));
    return mayCreate ? sourcePath : location && `${formatLocation(location)}/${name}`;
  }, [mayCreate, sourcePath, name]).value;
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
      {(close) => <MoveForm path={path} suggested={suggested} mayMove={mayRemove} onClose={close} />}
    </DialogButton>
  );
}

/** List a folder, whose path includes the mount. Null if the user may not. */
async function listNames(folder: string): Promise<string[] | null> {
  const kv = (await listKvMounts()).map(toKvMount).find((mount) => folder.startsWith(mount.path));
  return kv ? nullIfDenied(listKeys(kv.encodedApiPath("metadata", folder.slice(kv.path.length)))) : null;
}

/** Throw if a secret is gone and a folder has its name, because the server would then take that folder. */
async function checkSource(path: string): Promise<void> {
  if (path.endsWith("/") || !(await listNames(`${path}/`))?.length) return;
  const folder = folderOf(path);
  if ((await listNames(folder))?.includes(path.slice(folder.length)) === false)
    throw new Error("This secret has been moved or deleted meanwhile.");
}

type Operation = "move" | "copy";

/** Return the server's warnings about an operation, and the number of secrets that it would transfer. */
async function dryRun(operation: Operation, from: string, to: string): Promise<{ count: number; warnings: string[] }> {
  const body = { from, to, dry_run: true };
  const response = await apiRequest<{ secrets: number }>("POST", `sys/${operation}`, body, {
    hiddenWarnings: ALL_WARNINGS,
  });
  return { count: response.data.secrets, warnings: response.warnings };
}

/** Return the warnings about moving back what has arrived at `destination`, which were `movedCount` secrets. */
async function previewMoveBack(destination: string, source: string, movedCount: number): Promise<string[]> {
  const { count, warnings } = await dryRun("move", destination, source);
  const added = `Secrets have been added to ${destination} meanwhile, and would be moved too.`;
  return count > movedCount ? [added, ...warnings] : warnings;
}

interface MoveFormProps extends Pick<Props, "path"> {
  suggested: string;
  mayMove: boolean;
  onClose: () => void;
}

/**
 * Asks for the destination, moves or copies the secret or folder, and navigates there. A change of someone's
 * access must be confirmed, and a move can be undone unless it merges two folders.
 */
function MoveForm({ path, suggested, mayMove, onClose }: MoveFormProps): JSX.Element {
  const isFolder = path.endsWith("/");
  const [input, setInput] = useState(suggested);
  const [preview, setPreview] = useState<{ operation: Operation; destination: string; warnings: string[] } | null>(
    null,
  );
  /**
   * Return the destination path. A secret keeps its name if the input ends in a slash. A folder's paths end in a slash,
   * because the server would otherwise take a secret of the same name.
   */
  const to = (): string => {
    const trimmed = parseSecretPath(input);
    return isFolder ? trimmed.replace(/\/*$/, "/") : trimmed.replace(/\/$/, `/${path.split("/").pop()}`);
  };
  /** Like `to`, but a secret also keeps its name if the input names an existing folder. The field then shows that. */
  const resolveDestination = async (): Promise<string> => {
    if (isFolder || to() === path || input.trim().endsWith("/") || !(await listNames(`${to()}/`))?.length) return to();
    const inFolder = `${to()}/${path.split("/").pop()}`;
    setInput(inFolder);
    return inFolder;
  };
  const shownWarnings = preview?.destination === to() ? preview.warnings : [];
  const isPreviewed = (operation: Operation): boolean => shownWarnings.length > 0 && preview?.operation === operation;
  /** Check whether the user has seen every warning that the operation would cause. If not, show them. */
  const isConfirmed = async (operation: Operation, destination: string): Promise<boolean> => {
    const { warnings } = await dryRun(operation, path, destination);
    if (warnings.every((warning) => shownWarnings.includes(warning))) return true;
    setPreview({ operation, destination, warnings });
    return false;
  };
  const openDestination = (destination: string): void => {
    onClose();
    navigate("secrets", destination);
  };
  /** Returns the number of moved secrets. */
  const move = async (from: string, to: string): Promise<number> => {
    await checkSource(from);
    const { secrets } = await post<{ secrets: number }>("sys/move", { from, to });
    await moveFavourites(from, to);
    openDestination(to);
    return secrets;
  };
  const copy = async (): Promise<void> => {
    const destination = await resolveDestination();
    if (!(await isConfirmed("copy", destination))) return;
    await checkSource(path);
    await post("sys/copy", { from: path, to: destination });
    showToast(`Copied to ${verbatim(destination)}.`);
    openDestination(destination);
  };
  const moveWithUndo = async (): Promise<void> => {
    const destination = await resolveDestination();
    if (!(await isConfirmed("move", destination))) return;
    // Moving a folder back would take along the secrets that the destination already had.
    const canUndo = !isFolder || (await listNames(destination))?.length === 0;
    const count = await move(path, destination);
    showToast(`Moved to ${verbatim(destination)}.`, canUndo ? () => move(destination, path) : undefined, () =>
      previewMoveBack(destination, path, count),
    );
  };
  const copyLabel = isPreviewed("copy") ? "Copy anyway" : mayMove ? "Copy instead" : "Copy";
  return (
    <Form
      submitLabel={!mayMove ? copyLabel : isPreviewed("move") ? "Move anyway" : "Move"}
      action={mayMove ? moveWithUndo : copy}
      onCancel={onClose}
      extraActions={mayMove ? [{ label: copyLabel, icon: CopyPlus, action: copy }] : []}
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
