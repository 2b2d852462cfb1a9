import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { Card } from "../parts/card";
import { Loaded, useLoaded } from "../parts/loaded";
import { Title } from "../parts/title";
import { Devices, OWN_SESSIONS } from "../people/devices";
import { session } from "../session";
import { ownLogin } from "./own";
import { OwnPassword } from "./own-password";
import { OwnToken } from "./own-token";
import { OwnSecondFactor } from "./second-factor";

/** What people can do with their own login. */
export function Account(): JSX.Element {
  const [round, setRound] = useState(0);
  const own = useLoaded(ownLogin, []);
  return (
    <>
      <Title text="Your account" />
      <Loaded of={own}>
        {({ login, isElsewhere }) =>
          login ? (
            <OwnPassword login={login} changed={() => setRound(round + 1)} />
          ) : isElsewhere ? (
            <Card title="Password">
              <p>
                You change it where your login comes from, such as the directory of your company
                {session.namespace ? ", or in another namespace of this server" : ""}.
              </p>
            </Card>
          ) : null
        }
      </Loaded>
      <OwnSecondFactor />
      <Devices path={OWN_SESSIONS} round={round} />
      <OwnToken />
    </>
  );
}
