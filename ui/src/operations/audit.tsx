import { Eye, Plus } from "lucide-preact";
import type { JSX } from "preact";
import { get } from "../api";
import { fetchCapabilities } from "../capabilities";
import { DialogButton } from "../components/dialog-button";
import { EmptyState } from "../components/empty-state";
import { PageTitle } from "../components/page-title";
import { QueryResult } from "../components/query-result";
import { useQuery } from "../components/use-query";
import { type AuditDevice, AuditDevicesCard } from "./audit-devices";
import { AuditRequestsCard } from "./audit-requests";
import { NewAuditDeviceForm } from "./new-audit-device";
import { AUDIT_DEVICES_PATH, AUDIT_REQUESTS_PATH } from "./paths";

/** Shows recent audit log entries and the audit devices. */
export function AuditPage(): JSX.Element {
  const query = useQuery(async () => {
    const may = await fetchCapabilities(AUDIT_DEVICES_PATH, `${AUDIT_DEVICES_PATH}/file`, AUDIT_REQUESTS_PATH);
    const mayList = may(AUDIT_DEVICES_PATH, "read", "sudo");
    return {
      devices: mayList ? Object.entries(await get<Record<string, AuditDevice>>(AUDIT_DEVICES_PATH)) : [],
      mayChange: may(`${AUDIT_DEVICES_PATH}/file`, "update", "sudo"),
      maySearch: may(AUDIT_REQUESTS_PATH, "read", "sudo"),
      mayList,
    };
  }, []);
  const renderAddButton = (kind?: "main"): JSX.Element => (
    <DialogButton label="New audit device" icon={Plus} kind={kind}>
      {(close) => (
        <NewAuditDeviceForm
          takenPaths={query.value?.devices.map(([path]) => path) ?? []}
          onClose={close}
          onCreated={close}
        />
      )}
    </DialogButton>
  );
  return (
    <>
      <PageTitle
        text="Audit log"
        description="See who made each request, and when. The audit log never contains secrets in plain text."
      />
      <QueryResult query={query}>
        {({ devices, mayChange, maySearch, mayList }) => {
          const searchable = devices.some(([, { type }]) => type === "file");
          return mayList && !devices.length ? (
            <EmptyState
              icon={Eye}
              title="Audit logging is off"
              text="Enable an audit device to record who reads or changes secrets."
            >
              {mayChange ? renderAddButton("main") : null}
            </EmptyState>
          ) : (
            <>
              {maySearch && (searchable || !mayList) ? <AuditRequestsCard /> : null}
              {mayList ? (
                <AuditDevicesCard devices={devices} mayChange={mayChange} addButton={renderAddButton()} />
              ) : (
                <p class="quiet">You do not have permission to list the audit devices.</p>
              )}
            </>
          );
        }}
      </QueryResult>
    </>
  );
}
