import type { JSX } from "preact";
import { Card } from "../components/card";
import { ListItem } from "../components/list-item";
import { useQuery } from "../components/use-query";
import { routeHref } from "../router";
import { CopySecretButton } from "../secrets/copy-secret";
import { FavouriteButton } from "../secrets/favourite-button";
import { listFavourites } from "../secrets/favourites";
import type { KvMount } from "../secrets/kv";
import { verbatim } from "../translation";

/** Lists the user's favourite secrets, each with a button that copies its password. */
export function FavouritesCard({ kvs }: { kvs: KvMount[] }): JSX.Element | null {
  const query = useQuery(listFavourites, []);
  if (!query.value?.length) return null;
  return (
    <Card title="Favourites">
      <ul class="list">
        {query.value.map((path) => {
          const name = path.split("/").pop() ?? "";
          const kv = kvs.find((mount) => path.startsWith(mount.path));
          return (
            <ListItem
              key={path}
              name={name}
              subtitle={verbatim(path.slice(0, -name.length - 1))}
              href={routeHref("secrets", path)}
            >
              {kv ? <CopySecretButton kv={kv} name={path.slice(kv.path.length)} /> : null}
              <FavouriteButton path={path} onChanged={query.reload} />
            </ListItem>
          );
        })}
      </ul>
    </Card>
  );
}
