import type { JSX } from "preact";
import { PageTitle } from "../components/page-title";
import { DisabledMountList } from "./disabled-list";
import { MountTable } from "./mount-table";

/** Lists the secrets engines, auth methods and disabled mounts. */
export function EnginesPage(): JSX.Element {
  return (
    <>
      <PageTitle
        text="Secrets engines and auth methods"
        description="Secrets engines store or generate secrets. Auth methods let users and applications log in."
      />
      <MountTable kind="secret" />
      <MountTable kind="auth" />
      <DisabledMountList />
    </>
  );
}
