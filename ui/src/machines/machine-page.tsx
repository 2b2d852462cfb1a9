import { KeyRound } from "lucide-preact";
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { fetchCapabilities } from "../capabilities";
import { Badge } from "../components/badge";
import { Breadcrumbs } from "../components/breadcrumbs";
import { Button } from "../components/button";
import { Card } from "../components/card";
import { Checkbox } from "../components/checkbox";
import { DescriptionList } from "../components/description-list";
import { DialogButton } from "../components/dialog-button";
import { Form } from "../components/form";
import { PageTitle } from "../components/page-title";
import { QueryResult } from "../components/query-result";
import { RelativeTime } from "../components/relative-time";
import { useShownOnce } from "../components/shown-once";
import { useQuery } from "../components/use-query";
import { GrantsCard } from "../identity/grants";
import { Report, reportSections } from "../identity/offboard";
import { RevocationEffects } from "../identity/revocation-effects";
import { routeHref } from "../router";
import { verbatim } from "../translation";
import { CertificatesCard } from "./certificates";
import { JoinCommands, SyncCommands } from "./commands";
import { HostCard } from "./deliveries";
import {
  createJoinCode,
  fetchMachine,
  type NewCodeResponse,
  type Machine,
  machinePath,
  MACHINES_ROUTE,
  setNotifications,
} from "./machines-api";
import { ManifestsForm } from "./manifests";
import { RemoveMachineButton } from "./remove-machine";

/** Shows a machine's access and commands. `path` is its auth method and its name, such as approle/nas. */
export function MachinePage({ path }: { path: string }): JSX.Element {
  const nameStart = path.lastIndexOf("/") + 1;
  const [mount, name] = [path.slice(0, nameStart), path.slice(nameStart)];
  const [codePath, removePath] = [`${machinePath(name)}/join-code`, `${machinePath(name)}/remove`];
  const tunePath = `${machinePath(name)}/tune`;
  const query = useQuery(
    () => Promise.all([fetchMachine({ mount, name }), fetchCapabilities(codePath, removePath, tunePath)]),
    [mount, name, codePath, removePath, tunePath],
  );
  return (
    <>
      <Breadcrumbs links={[[routeHref(MACHINES_ROUTE), "Machines"]]} />
      <QueryResult query={query}>
        {([machine, may]) => (
          <>
            <PageTitle text={verbatim(machine.name)}>
              {machine.disabled ? <Badge kind="bad">disabled</Badge> : null}
              {may(codePath, "update") && !machine.service_account ? (
                <DialogButton label="New join code" icon={KeyRound}>
                  {(close) => <NewCodeForm machine={machine} onClose={close} />}
                </DialogButton>
              ) : null}
            </PageTitle>
            <DescriptionList
              items={[
                ["Last login", machine.last_login ? <RelativeTime time={machine.last_login} /> : "None recorded"],
                ["Service account", machine.service_account ? verbatim(machine.service_account) : null],
                [
                  machine.service_account ? "Role" : "AppRole",
                  <code>{`auth/${machine.mount}role/${machine.name}`}</code>,
                ],
                ["Policies", machine.policies.length ? verbatim(machine.policies.join(", ")) : null],
                ["Groups", machine.groups.length ? verbatim(machine.groups.join(", ")) : null],
              ]}
            />
            {machine.incomplete ? <p>It may have more access, which you do not have permission to see.</p> : null}
            {machine.hosts.map((host) => (
              <HostCard key={host.name} host={host} />
            ))}
            {machine.hosts.length && may(tunePath, "update") ? (
              <Card title="Notifications">
                <Form
                  submitLabel={machine.notify ? "Turn notifications off" : "Turn notifications on"}
                  action={() => setNotifications(machine, !machine.notify)}
                >
                  <p>
                    {machine.notify
                      ? "A change that has not arrived after an hour is reported as a problem."
                      : "A change that does not arrive is not reported as a problem."}
                  </p>
                </Form>
              </Card>
            ) : null}
            {machine.entity_id ? <GrantsCard path={`identity/entity/id/${machine.entity_id}`} /> : null}
            {machine.entity_id && !machine.service_account ? <CertificatesCard machine={machine} /> : null}
            {machine.service_account ? (
              <Card title="Connect the service account">
                <ManifestsForm machine={machine} />
              </Card>
            ) : (
              <Card title="Add a project">
                <SyncCommands grants={machine.grants} />
              </Card>
            )}
            <div class="buttons">
              {machine.entity_id ? (
                <a class="button" href={routeHref("entity", machine.entity_id)}>
                  Sessions and policies
                </a>
              ) : null}
              {may(removePath, "update") ? <RemoveMachineButton machine={machine} /> : null}
            </div>
          </>
        )}
      </QueryResult>
    </>
  );
}

function NewCodeForm({ machine, onClose }: { machine: Machine; onClose: () => void }): JSX.Element {
  const [revoke, setRevoke] = useState(false);
  const [code, setCode] = useState<NewCodeResponse | null>(null);
  useShownOnce("Close this dialog? The join code will not be shown again.", { isShown: Boolean(code) });
  const create = async (): Promise<void> => {
    setCode(await createJoinCode(machine, revoke));
  };
  const sections = code ? reportSections(code.data, code.warnings, "it") : [];
  return code ? (
    <>
      <JoinCommands code={code.data} />
      {sections.length ? (
        <Report sections={sections} onDone={onClose} />
      ) : (
        <Button label="Done" kind="main" onClick={onClose} />
      )}
    </>
  ) : (
    <Form submitLabel="Create code" danger={revoke} action={create} onCancel={onClose}>
      <p>A host that has already joined keeps its access, unless you revoke it.</p>
      <Checkbox label="Revoke its earlier credentials and join codes" checked={revoke} onChange={setRevoke} />
      {revoke ? <RevocationEffects event="machine_revoked" entityId={machine.entity_id} /> : null}
    </Form>
  );
}
