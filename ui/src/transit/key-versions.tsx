import { RefreshCw } from "lucide-preact";
import type { JSX } from "preact";
import { encodePath, post } from "../api";
import { Card } from "../components/card";
import { DialogButton } from "../components/dialog-button";
import { Form } from "../components/form";
import { SearchableList } from "../components/searchable-list";
import { Table } from "../components/table";
import { showToast } from "../components/toast";
import { formatDateTime } from "../format";
import { verbatim } from "../translation";
import type { KeyInfo, KeyProps } from "./keys-api";

/** Lists the versions of a key, newest first, and offers to rotate it. */
export function KeyVersions({ path, info, can }: KeyProps): JSX.Element {
  const oldest = Math.max(1, info.min_available_version);
  const rows = Array.from({ length: info.latest_version - oldest + 1 }, (_, age) => {
    const version = info.latest_version - age;
    const details = info.keys?.[version];
    const created =
      typeof details === "number" ? new Date(details * 1000) : typeof details === "object" && details.creation_time;
    const status = age === 0 ? "latest" : version < info.min_decryption_version ? "disabled" : "usable";
    return [String(version), created ? formatDateTime(created) : "not shown", status];
  });
  const rotate = async (): Promise<void> => {
    const { latest_version: version } = await post<KeyInfo>(encodePath(`${path}/rotate`));
    showToast(`${verbatim(info.name)} now has version ${version}.`);
  };
  const rotateButton = (
    <DialogButton label="Rotate key" icon={RefreshCw}>
      {(close) => (
        <Form submitLabel="Rotate" action={() => rotate().then(close)} onCancel={close}>
          <p>
            This adds a version to {verbatim(info.name)}, which encrypts and signs from now on. Earlier versions can
            still decrypt and verify.
          </p>
        </Form>
      )}
    </DialogButton>
  );
  return (
    <Card title="Versions" actions={can(`${path}/rotate`, "update") ? rotateButton : null}>
      <SearchableList items={rows} label="Search versions" textOf={(row) => row.join(" ")}>
        {(shown) => <Table headers={["Version", "Created", "Status"]} rows={shown} emptyText="" />}
      </SearchableList>
    </Card>
  );
}
