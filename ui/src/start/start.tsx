import type { JSX } from "preact";
import { Loaded, useLoaded } from "../parts/loaded";
import { Title } from "../parts/title";
import { AddSecret } from "../secrets/add-secret";
import { kvMounts, toKv } from "../secrets/kv";
import { Search } from "../secrets/search";
import { Ending } from "./ending";
import { Favourites } from "./favourites";
import { Health } from "./health";
import { News } from "./news";
import { OfferTwoFactor } from "./offer-two-factor";

/** What a person wants first: a secret, and whether anything needs care. */
export function Start(): JSX.Element {
  const kvs = useLoaded(async () => (await kvMounts()).map(toKv), []);
  const mounts = kvs.value?.map(({ path }) => path).join(); // may become more while the page is open
  return (
    <>
      <Title text="Start">{kvs.value ? <AddSecret key={mounts} kvs={kvs.value} main /> : null}</Title>
      <Loaded of={kvs}>
        {(found) => (
          <Search key={mounts} placeholder="Search all secrets">
            <Favourites kvs={found} />
            <div class="cards tall-first">
              <News kvs={found} />
              <Ending />
              <OfferTwoFactor />
              <Health />
            </div>
          </Search>
        )}
      </Loaded>
    </>
  );
}
