import type { JSX } from "preact";
import { get } from "../api";

interface Application {
  name: string;
  url: string;
}

/** List the applications that the user may log in to. Empty on any error, which must not hide the server's health. */
export const listOwnApplications = (): Promise<Application[]> =>
  get<{ applications: Application[] }>("identity/self/applications").then(
    ({ applications }) => applications,
    () => [],
  );

/** Renders a link to each application. It shows an initial, because an icon would have to come from another site. */
export function ApplicationTiles({ applications }: { applications: Application[] }): JSX.Element | null {
  return applications.length ? (
    <section class="applications">
      <h2>Your applications</h2>
      <ul>
        {applications.map(({ name, url }) => (
          <li key={name}>
            <a class="card" href={url} rel="noreferrer">
              <span class="tile" aria-hidden="true">
                {[...name][0]?.toUpperCase()}
              </span>
              <strong>{name}</strong>
              <small class="quiet">{url.split("/")[2]}</small>
            </a>
          </li>
        ))}
      </ul>
    </section>
  ) : null;
}
