import { CopyPlus, FolderInput } from "lucide-preact";
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { ask } from "../api";
import { Field } from "../parts/field";
import { Form } from "../parts/form";
import { useLoaded } from "../parts/loaded";
import { Opener } from "../parts/opener";
import { say } from "../parts/toast";
import { go } from "../place";
import { follow } from "./favourites";
import { kvMounts, toKv } from "./kv";
import { named, writable } from "./reach";

interface Props {
  /** Of a secret, or of a folder, which ends in a slash. It begins with the path of the mount. */
  path: string;
  /** Whether the token may take it away from here. If not, it can still be copied. */
  mayRemove: boolean;
  /** Whether the token may create others beside it. */
  mayCreate: boolean;
  /** Called when the folder has changed. */
  changed: () => void;
}

/** A button that moves, renames or copies a secret or a folder, if there is a place for that. */
export function Move({ path, mayRemove, mayCreate, changed }: Props): JSX.Element | null {
  const old = path.replace(/\/$/, "");
  const name = old.split("/").pop() ?? "";
  const suggested = useLoaded(async () => {
    const [place] = mayCreate ? [] : await writable((await kvMounts()).map(toKv));
    return mayCreate ? old : place && `${named(place)}/${name}`;
  }, [mayCreate]).value;
  if (!suggested) return null;
  const what = !mayRemove ? "Copy" : mayCreate ? "Move, rename or copy" : "Move or copy";
  return (
    <Opener label={`${what} ${name}`} heading={what} icon={mayRemove ? FolderInput : CopyPlus} iconOnly>
      {(close) => <NewPath path={path} suggested={suggested} mayMove={mayRemove} changed={changed} close={close} />}
    </Opener>
  );
}

interface NewPathProps extends Pick<Props, "path" | "changed"> {
  suggested: string;
  mayMove: boolean;
  close: () => void;
}

function NewPath({ path, suggested, mayMove, changed, close }: NewPathProps): JSX.Element {
  const isFolder = path.endsWith("/");
  const old = path.replace(/\/$/, "");
  const [typed, setTyped] = useState(suggested);
  /** With a slash at the end, a secret keeps its name in the new folder. */
  const to = (): string => {
    const wanted = typed.trim().replace(/^\/+/, "");
    return isFolder ? wanted.replace(/\/+$/, "") : wanted.replace(/\/$/, `/${old.split("/").pop()}`);
  };
  const arrive = (place: string): void => {
    close();
    go("secrets", isFolder ? `${place}/` : place);
    changed();
  };
  const move = async (from: string, to: string): Promise<string[]> => {
    const { warnings } = await ask("POST", "sys/move", { from, to });
    await follow(from, to);
    arrive(to);
    return warnings;
  };
  const copy = async (): Promise<void> => {
    const { warnings } = await ask("POST", "sys/copy", { from: old, to: to() });
    say([`Copied to ${to()}.`, ...warnings].join(" "));
    arrive(to());
  };
  const moveIt = async (): Promise<void> => {
    const now = to();
    const warnings = await move(old, now);
    say([`Moved to ${now}.`, ...warnings].join(" "), () => move(now, old));
  };
  return (
    <Form
      submit={mayMove ? "Move" : "Copy"}
      action={mayMove ? moveIt : copy}
      cancel={close}
      more={mayMove ? [{ label: "Copy instead", icon: CopyPlus, action: copy }] : []}
    >
      <Field
        label="New path"
        required
        autofocus
        value={typed}
        onText={setTyped}
        hint="It begins with the name of a mount. All versions and notes come along."
      />
      {mayMove ? null : (
        <p class="quiet">You may not move or rename it: for that, you would need the right to delete it.</p>
      )}
    </Form>
  );
}
