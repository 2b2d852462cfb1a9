import { LogIn } from "lucide-preact";
import type { JSX } from "preact";
import { fetchCapabilities } from "../capabilities";
import { Card } from "../components/card";
import { ListItem } from "../components/list-item";
import { useQuery } from "../components/use-query";
import { routeHref } from "../router";
import { LostPhoneButton } from "./lost-phone";
import { type Alias, describeLogin, type Entity } from "./model";
import { PendingInvitation } from "./pending-invitation";
import { ResetPasswordButton } from "./reset-password";
import { userPath } from "./userpass";
import { isUserpassAlias, toUserpassAccount } from "./users-api";

interface Props {
  entity: Entity;
  isSelf: boolean;
}

const accountPath = (alias: Alias): string => userPath(toUserpassAccount(alias));

/** Lists the ways in which a user logs in, with actions for a forgotten password and a lost phone. */
export function LoginsCard({ entity, isSelf }: Props): JSX.Element {
  const aliases = entity.aliases ?? [];
  const paths = aliases.filter(isUserpassAlias).map(accountPath);
  const may = useQuery(() => fetchCapabilities(...paths), [paths]).value;
  return (
    <Card title="Login" actions={<LostPhoneButton entity={entity} isSelf={isSelf} />}>
      <ul class="list wrapped">
        {aliases.map((alias) => (
          <ListItem
            key={alias.id}
            icon={LogIn}
            name={describeLogin(alias)}
            subtitle={isUserpassAlias(alias) ? "Account on this server" : `Logs in with ${alias.mount_type}`}
          >
            {!isUserpassAlias(alias) ? null : isSelf ? (
              <a class="button" href={routeHref("account")}>
                Change password
              </a>
            ) : may?.(accountPath(alias), "update") ? (
              <ResetPasswordButton entity={entity} alias={alias} />
            ) : null}
          </ListItem>
        ))}
      </ul>
      {paths.length ? <PendingInvitation entityId={entity.id} /> : null}
    </Card>
  );
}
