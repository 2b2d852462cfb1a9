import type { JSX } from "preact";
import { useState } from "preact/hooks";
import {
  ALL_WARNINGS,
  type ApiResponse,
  type Data,
  executeApprovedRequest,
  findPendingApproval,
  get,
  nullIfDenied,
  nullOnStatus,
  post,
  save,
} from "../api";
import { fetchCapabilities } from "../capabilities";
import { Card } from "../components/card";
import { DescriptionList } from "../components/description-list";
import { Form } from "../components/form";
import { MaskedValue } from "../components/masked-value";
import { PageTitle } from "../components/page-title";
import { QueryResult } from "../components/query-result";
import { useQuery } from "../components/use-query";
import { showToast } from "../components/toast";
import { isGeneratedEntityName } from "../identity/model";
import { leaveDeletedObject, navigate } from "../router";
import { verbatim } from "../translation";
import { reportWarnings } from "../warnings";
import { ApprovedResponse } from "./approved-response";
import { RequestSubject } from "./request-subject";

const REQUEST_PATH = "sys/control-group/request";
const AUTHORIZE_PATH = "sys/control-group/authorize";

/** Operations without side effects, which the requester repeats to see the response. */
const READ_OPERATIONS = ["read", "list", "scan"];

interface ControlGroupRequest {
  approved: boolean;
  request_operation: string;
  /** The full path of the namespace, to which `request_path` is relative. It is empty for the root namespace. */
  request_namespace: string;
  request_path: string;
  /** Null unless the caller may approve the request. */
  request_data: Data | null;
  request_entity: { id: string; name: string };
  request_display_name: string;
  requester_token_invalid?: true;
  authorizations: { entity_id: string; entity_name: string }[];
}

/** Shows a control group request for others to approve and its sender to execute. `path` is the wrapping accessor. */
export function ApprovalPage({ path: accessor }: { path: string }): JSX.Element {
  const query = useQuery(async () => {
    const [request, may, token] = await Promise.all([
      nullOnStatus(post<ControlGroupRequest>(REQUEST_PATH, { accessor }), 400, 404),
      fetchCapabilities(AUTHORIZE_PATH),
      nullIfDenied(get<{ entity_id: string }>("auth/token/lookup-self")),
    ]);
    return { request, may, entityId: token?.entity_id || null };
  }, [accessor]);
  const approve = async (): Promise<void> => {
    const { data, warnings } = await save<{ approved: boolean }>(AUTHORIZE_PATH, { accessor }, ALL_WARNINGS);
    if (warnings.length) throw new Error(warnings.join(" ")); // The approval does not count.
    showToast(data.approved ? "Request approved." : "Your approval was recorded. The request needs more approvals.");
  };
  const [completed, setCompleted] = useState<{ request: Data; response: ApiResponse } | null>(null);
  const execute = async (): Promise<void> => {
    const response = await executeApprovedRequest(accessor);
    reportWarnings(accessor, response.warnings);
    if (response.auth || Object.keys(response.data).length)
      return setCompleted({ request: query.value?.request?.request_data ?? {}, response });
    showToast("Request completed.");
    navigate("start");
  };
  if (completed) {
    return (
      <>
        <PageTitle text="Request completed" description="Its response is shown only once." />
        <ApprovedResponse {...completed} onDone={() => leaveDeletedObject("start")} />
      </>
    );
  }
  return (
    <>
      <PageTitle text="Approve a request" description="The server runs this request only after it has been approved." />
      <QueryResult query={query}>
        {({ request, may, entityId }) => {
          if (!request)
            return (
              <p role="alert">This request is no longer pending. It was either completed or not approved in time.</p>
            );
          const name = request.request_display_name || request.request_entity.name;
          const own = findPendingApproval(accessor);
          return (
            <Card title={`Request from ${verbatim(name)}`}>
              <RequestSubject path={request.request_path} namespace={request.request_namespace} />
              <DescriptionList
                items={[
                  ["Operation", request.request_operation],
                  ["Namespace", request.request_namespace ? <code>{request.request_namespace}</code> : null],
                  ["Path", <code>{request.request_path}</code>],
                  [
                    "Data",
                    request.request_data ? (
                      <MaskedValue value={JSON.stringify(request.request_data, null, 2)} label="request data" />
                    ) : null,
                  ],
                  [
                    "Approved by",
                    request.authorizations
                      .map(({ entity_name: approver }) =>
                        isGeneratedEntityName(approver) ? "unnamed user" : verbatim(approver),
                      )
                      .join(", ") || "No approvals yet",
                  ],
                ]}
              />
              {request.requester_token_invalid ? (
                <p>This request cannot run, because the session that sent it has ended or its user is disabled.</p>
              ) : request.approved && own ? (
                READ_OPERATIONS.includes(request.request_operation) ? (
                  <p>The request has all required approvals. You can now open the item that you requested.</p>
                ) : own.isWrapped ? (
                  <p>The request has all required approvals. To get the link, share the same item again.</p>
                ) : (
                  <Form submitLabel="Complete request" action={execute} />
                )
              ) : request.approved ? (
                <p>The request has all required approvals. Tell {verbatim(name)} to try again.</p>
              ) : own || request.request_entity.id === entityId ? (
                <p>This is your own request, and it still needs approval. Send the link of this page to an approver.</p>
              ) : request.authorizations.some(({ entity_id: id }) => id === entityId) ? (
                // An approval can expire before the others arrive.
                <Form submitLabel="Approve again" secondary action={approve}>
                  <p>You have approved this request. It needs more approvals before it can run.</p>
                </Form>
              ) : may(AUTHORIZE_PATH, "update") ? (
                <Form submitLabel="Approve" action={approve} />
              ) : (
                <p>
                  You do not have permission to approve requests. Ask an administrator for the update capability on{" "}
                  <code>{AUTHORIZE_PATH}</code>.
                </p>
              )}
            </Card>
          );
        }}
      </QueryResult>
    </>
  );
}
