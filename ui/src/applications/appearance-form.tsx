import type { JSX } from "preact";
import { get, post } from "../api";
import { Checkbox } from "../components/checkbox";
import { Field } from "../components/field";
import { Form } from "../components/form";
import { useDraft } from "../components/use-draft";
import { verbatim } from "../translation";
import { type Client, clientPath } from "./clients-api";

/** Twice the size of a tile's icon. Even random pixels then stay within the server's size limit. */
const ICON_PIXELS = 104;

/** Scale a raster image to fit the icon, and return it as a base64-encoded PNG without the file's metadata. */
async function toIcon(file: File): Promise<string> {
  const image = await createImageBitmap(file).catch(() => {
    throw new Error("The icon must be a PNG, JPEG, WebP or GIF image.");
  });
  const scale = ICON_PIXELS / Math.max(image.width, image.height);
  const canvas = document.createElement("canvas");
  canvas.width = Math.ceil(image.width * scale);
  canvas.height = Math.ceil(image.height * scale);
  const context = canvas.getContext("2d") as CanvasRenderingContext2D;
  context.imageSmoothingQuality = "high";
  context.drawImage(image, 0, 0, canvas.width, canvas.height);
  return canvas.toDataURL("image/png").replace(/^.*,/, "");
}

interface Props {
  name: string;
  client: Client;
  onClose: () => void;
}

const toFields = (client: Client): { displayName: string; iconFile: File | null; removesIcon: boolean } => ({
  displayName: client.display_name ?? "",
  iconFile: null,
  removesIcon: false,
});

/** Changes the name and icon that users see for an application. */
export function AppearanceForm({ name, client, onClose }: Props): JSX.Element {
  const draft = useDraft(toFields(client), {
    read: async () => toFields(await get<Client>(clientPath(name))),
    write: async ({ displayName, iconFile, removesIcon }) => {
      const icon = iconFile ? await toIcon(iconFile) : removesIcon ? "" : undefined;
      await post(clientPath(name), { display_name: displayName?.trim(), icon });
    },
  });
  const submit = async (): Promise<void> => {
    await draft.save();
    onClose();
  };
  return (
    <Form action={submit} submitLabel="Save" onCancel={onClose}>
      <Field
        label="Name"
        hint="Users see it on their dashboard and when they log in. The client ID does not change."
        placeholder={verbatim(name)}
        maxLength={64}
        autofocus
        {...draft.bind("displayName")}
      />
      <Field
        label="Icon"
        hint="A PNG, JPEG, WebP or GIF image."
        onChange={(event) => draft.set("iconFile", (event.currentTarget as HTMLInputElement).files?.[0] ?? null)}
        type="file"
        accept="image/png,image/jpeg,image/webp,image/gif"
      />
      {client.icon ? (
        <Checkbox
          label="Remove the current icon"
          checked={draft.values.removesIcon}
          onChange={(checked) => draft.set("removesIcon", checked)}
        />
      ) : null}
    </Form>
  );
}
