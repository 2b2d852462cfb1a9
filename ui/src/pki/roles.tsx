import { FileBadge, Pencil, Plus, Trash2 } from "lucide-preact";
import type { JSX } from "preact";
import { encodePath, hasStatus, remove } from "../api";
import { fetchCapabilities } from "../capabilities";
import { Card } from "../components/card";
import { ConfirmButton } from "../components/confirm-button";
import { DialogButton } from "../components/dialog-button";
import { ListItem } from "../components/list-item";
import { QueryResult } from "../components/query-result";
import { SearchableList } from "../components/searchable-list";
import { requireUnchanged } from "../components/unchanged";
import { useQuery } from "../components/use-query";
import { showToast } from "../components/toast";
import { formatDuration } from "../format";
import { AcmeRoleWarning } from "./acme";
import { listRoles, type PkiRole, readRole } from "./ca-api";
import { RoleForm } from "./role-form";

const describeRole = ({ allowed_domains, allow_any_name, max_ttl }: PkiRole): string =>
  [
    allow_any_name ? "any name" : allowed_domains.join(", ") || "no domains",
    max_ttl ? `valid for up to ${formatDuration(max_ttl)}` : "",
  ]
    .filter(Boolean)
    .join(", ");

/** Lists a PKI mount's roles, with actions to create, edit and delete them. Renders nothing on a 403. */
export function RolesCard({ mount }: { mount: string }): JSX.Element | null {
  const query = useQuery(async () => {
    const may = await fetchCapabilities(`${mount}roles/new`);
    return {
      roles: await listRoles(mount),
      mayWrite: may(`${mount}roles/new`, "update"),
      mayDelete: may(`${mount}roles/new`, "delete"),
    };
  }, [mount]);
  const handleSaved = (close: () => void): void => {
    close();
    showToast("Role saved.");
  };
  const deleteRole = async (role: PkiRole): Promise<void> => {
    const { name } = role;
    await requireUnchanged(role, readRole(mount, name));
    await remove(`${encodePath(mount)}roles/${encodeURIComponent(name)}`);
    showToast(`Role ${name} deleted.`);
  };
  if (hasStatus(query.error, 403)) return null; // the rest of the page needs no permissions
  return (
    <QueryResult query={query}>
      {({ roles, mayWrite, mayDelete }) => (
        <Card
          title="Roles"
          actions={
            mayWrite ? (
              <DialogButton label="New role" icon={Plus}>
                {(close) => <RoleForm mount={mount} onSaved={() => handleSaved(close)} />}
              </DialogButton>
            ) : null
          }
        >
          {roles.length ? (
            <SearchableList label="Search roles" items={roles} textOf={(role) => `${role.name} ${describeRole(role)}`}>
              {(matches) => (
                <ul class="list">
                  {matches.map((role) => (
                    <ListItem key={role.name} icon={FileBadge} name={role.name} subtitle={describeRole(role)}>
                      {mayWrite ? (
                        <DialogButton label={`Edit ${role.name}`} icon={Pencil} iconOnly kind="bare">
                          {(close) => <RoleForm mount={mount} role={role} onSaved={() => handleSaved(close)} />}
                        </DialogButton>
                      ) : null}
                      {mayDelete ? (
                        <ConfirmButton
                          label="Delete"
                          icon={Trash2}
                          question={`Delete the role ${role.name}? Its certificates stay valid.`}
                          details={<AcmeRoleWarning mount={mount} role={role.name} />}
                          action={() => deleteRole(role)}
                        />
                      ) : null}
                    </ListItem>
                  ))}
                </ul>
              )}
            </SearchableList>
          ) : (
            <p class="quiet">No roles yet. Create a role to issue certificates.</p>
          )}
        </Card>
      )}
    </QueryResult>
  );
}
