import { FileText, Trash2 } from "lucide-preact";
import type { ComponentChildren, JSX } from "preact";
import { encodePath, get, remove } from "../api";
import { Card } from "../components/card";
import { ConfirmButton } from "../components/confirm-button";
import { ListItem } from "../components/list-item";
import { requireUnchanged } from "../components/unchanged";
import { AUDIT_DEVICES_PATH } from "./paths";

export interface AuditDevice {
  type: string;
  description: string;
  options: Record<string, string>;
}

interface Props {
  devices: [string, AuditDevice][];
  mayChange: boolean;

  addButton: JSX.Element;
}

/** Return the file, address, URI or syslog tag that a device writes to. */
const deviceTarget = ({ options }: AuditDevice): ComponentChildren =>
  options.file_path ?? options.address ?? options.uri ?? options.tag;

/** Lists the audit devices, with buttons to add and disable them. */
export function AuditDevicesCard({ devices, mayChange, addButton }: Props): JSX.Element {
  const disable = async (path: string, device: AuditDevice): Promise<void> => {
    await requireUnchanged(
      device,
      get<Record<string, AuditDevice>>(AUDIT_DEVICES_PATH).then((all) => all[path]),
    );
    await remove(`${AUDIT_DEVICES_PATH}/${encodePath(path.replace(/\/$/, ""))}`);
  };
  return (
    <Card title="Audit devices" actions={mayChange ? addButton : null}>
      <ul class="list">
        {devices.map(([path, device]) => (
          <ListItem
            key={path}
            icon={FileText}
            name={path}
            subtitle={[device.type, deviceTarget(device)].filter(Boolean).join(", ")}
          >
            {mayChange ? (
              <ConfirmButton
                label="Disable"
                icon={Trash2}
                question={`Disable ${path}? Existing log entries are kept.`}
                action={() => disable(path, device)}
              />
            ) : null}
          </ListItem>
        ))}
      </ul>
    </Card>
  );
}
