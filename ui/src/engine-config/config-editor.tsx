import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { apiRequest, type ApiResponse, type Data, encodePath, get, hasStatus, nullOnStatus, save } from "../api";
import { Field } from "../components/field";
import { QueryResult } from "../components/query-result";
import { showToast } from "../components/toast";
import { useQuery } from "../components/use-query";
import { requireAbsent } from "../guides/changes";
import type { ConfigEndpoint } from "./openapi";
import { ResponseData } from "./response-data";
import { SettingsForm } from "./settings-form";

/** Read the settings of an item, or of the engine itself, which has none until it is configured. */
async function readSettings(path: string, isItem: boolean): Promise<Data> {
  const request = get(encodePath(path));
  const settings = (await (isItem ? request : nullOnStatus(request, 400, 404))) ?? {};
  return { ...(settings.connection_details as Data | undefined), ...settings }; // the database engine nests these
}

async function createItem(folder: string, name: string, settings: Data): Promise<ApiResponse> {
  const path = encodePath(`${folder}/${name}`);
  try {
    return await apiRequest("POST", path, settings, { onlyNew: true });
  } catch (error) {
    const { message } = error as Error;
    // Each engine has its own rule for names, and no route matches a name that breaks it.
    if (hasStatus(error, 404) && message.includes("unsupported path"))
      throw new Error("This name is not allowed. Use letters and digits, with dots or hyphens between them.");
    if (!hasStatus(error, 400) || !message.includes("If-None-Match is not supported")) throw error;
  }
  // The server cannot check the condition for an external plugin.
  await requireAbsent(path, name);
  return save(path, settings);
}

interface Props {
  config: ConfigEndpoint;
  /** The API path of the settings or, for a new item, of its collection. */
  path: string;
  /** The item to edit. Undefined to create one; empty for the engine's own configuration. */
  name?: string;
  onClose: () => void;
}

/** Renders the form that creates or edits an item or the engine's configuration. */
export function ConfigEditor({ config, path, name, onClose }: Props): JSX.Element {
  const [newName, setNewName] = useState("");
  const [response, setResponse] = useState<ApiResponse | null>(null);
  const isNew = name === undefined;
  const isReadable = !isNew && config.readable;
  const existing = useQuery(
    async () => (isReadable ? readSettings(path, Boolean(name)) : {}),
    [isReadable, path, name],
  );
  const send = async (data: Data): Promise<void> => {
    const result = await (isNew ? createItem(path, newName.trim(), data) : save(encodePath(path), data));
    if (Object.keys(result.data).length) return setResponse(result);
    showToast(`${name || newName.trim() || config.label} saved.`);
    onClose();
  };
  if (response) return <ResponseData response={response} onClose={onClose} />;
  return (
    <>
      <p class="quiet">{config.summary}</p>
      <QueryResult query={existing}>
        {(values) => (
          <SettingsForm
            settings={config.settings}
            repeated={config.repeated}
            currentValues={values}
            read={isReadable ? () => readSettings(path, Boolean(name)) : undefined}
            submitLabel="Save"
            onSubmit={send}
            onCancel={onClose}
          >
            {isNew ? (
              <Field
                label="Name"
                required
                pattern=".*\S.*"
                title="Enter a name."
                autofocus
                value={newName}
                onValueChange={setNewName}
              />
            ) : null}
          </SettingsForm>
        )}
      </QueryResult>
    </>
  );
}
