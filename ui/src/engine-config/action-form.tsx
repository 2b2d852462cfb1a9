import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { apiRequest, type ApiResponse, type Data, encodePath } from "../api";
import { showToast } from "../components/toast";
import { reportWarnings } from "../warnings";
import type { EngineAction } from "./openapi";
import { ResponseData } from "./response-data";
import { SettingsForm } from "./settings-form";

interface Props {
  mount: string;
  /** The item that the action applies to, if any. */
  name?: string;
  action: EngineAction;
  onClose: () => void;
}

/** Renders the form for an engine action, such as generating credentials, and then shows the response. */
export function ActionForm({ mount, name = "", action, onClose }: Props): JSX.Element {
  const { label, method, path, settings, summary } = action;
  const [response, setResponse] = useState<ApiResponse | null>(null);
  const send = async (data: Data): Promise<void> => {
    const result = await apiRequest(
      method,
      encodePath(mount + path.replace("{}", () => name)),
      method === "POST" ? data : undefined,
    );
    if (method === "GET") reportWarnings(`GET ${mount}${path}`, result.warnings);
    if (Object.keys(result.data).length) return setResponse(result);
    showToast(`${label}: done.`);
    onClose();
  };
  if (response) return <ResponseData response={response} onClose={onClose} />;
  return (
    <>
      <p>{summary}</p>
      <SettingsForm
        settings={method === "POST" ? settings : {}}
        submitLabel={label}
        onSubmit={send}
        onCancel={onClose}
      />
    </>
  );
}
