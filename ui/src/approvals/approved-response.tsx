import type { JSX } from "preact";
import type { ApiResponse, Data } from "../api";
import { Button } from "../components/button";
import { Collapsible } from "../components/collapsible";
import { useShownOnce } from "../components/shown-once";
import { ResponseData, ResponseFields } from "../engine-config/response-data";
import { NewCredentialsDisplay } from "../identity/new-credentials";
import { Report, reportSections } from "../identity/offboard";
import type { User } from "../identity/users-api";
import { JoinCommands } from "../machines/commands";
import type { JoinCode } from "../machines/machines-api";
import { ArchiveDownload, toArchive } from "../pki/device-certificate";
import { CertificateDownloads, type IssueResponse, toCertificateFiles } from "../pki/new-certificate";

interface Props {
  /** The request's parameters. */
  request: Data;
  response: ApiResponse;
  onDone: () => void;
}

/** Present a response as the form that has sent the request would have. Null if no form has a display for it. */
function renderLikeItsForm({ request, response: { data }, onDone }: Props): JSX.Element | null {
  const name = String(request.common_name);
  if (data.certificate && request.format === "pkcs12_bundle" && request.pkcs12_password) {
    const archive = toArchive(name, String(data.certificate), String(request.pkcs12_password));
    return <ArchiveDownload {...archive} onDone={onDone} />;
  }
  if (data.certificate && data.private_key && request.common_name && !request.format)
    return <CertificateDownloads files={toCertificateFiles(name, data as unknown as IssueResponse)} onDone={onDone} />;
  if (data.username && data.invitation)
    return <NewCredentialsDisplay user={data as unknown as User} password="" onClose={onDone} />;
  const sections = reportSections(data, [], "they");
  if (!data.join_code && !sections.length) return null;
  return (
    <>
      {data.join_code ? <JoinCommands code={data as unknown as JoinCode} /> : null}
      {sections.length ? <Report sections={sections} onDone={onDone} /> : <Button label="Done" onClick={onDone} />}
    </>
  );
}

/** Shows the response of an approved request. The server runs the request once, so it cannot return that again. */
export function ApprovedResponse(props: Props): JSX.Element {
  useShownOnce("Leave this page? The response will not be shown again.");
  const { response, onDone } = props;
  const fields = { ...response.data, ...response.auth };
  const display = renderLikeItsForm(props);
  return display ? (
    <>
      {display}
      <Collapsible label="Full response">
        <ResponseFields data={fields} />
      </Collapsible>
    </>
  ) : (
    <ResponseData response={{ ...response, data: fields }} onClose={onDone} />
  );
}
