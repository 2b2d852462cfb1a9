import type { JSX } from "preact";
import { get } from "../api";
import { PngImage } from "../components/png-image";

interface Application {
  name: string;
  display_name?: string;
  /** A base64-encoded PNG. */
  icon?: string;
  url: string;
}

/** List the applications that the user may log in to. Empty on any error, which must not hide the server's health. */
export const listOwnApplications = (): Promise<Application[]> =>
  get<{ applications: Application[] }>("identity/self/applications").then(
    ({ applications }) => applications,
    () => [],
  );

/** Renders a link to each application. One without an icon shows its initial. */
export function ApplicationTiles({ applications }: { applications: Application[] }): JSX.Element | null {
  return applications.length ? (
    <section class="applications">
      <h2>Your applications</h2>
      <ul>
        {applications.map(({ name, display_name: title = name, icon, url }) => (
          <li key={name}>
            <a class="card" translate={false} href={url} rel="noreferrer">
              <span class="tile" aria-hidden="true">
                {icon ? <PngImage png={icon} /> : [...title][0]?.toUpperCase()}
              </span>
              <strong>{title}</strong>
              <small class="quiet">{url.split("/")[2]}</small>
            </a>
          </li>
        ))}
      </ul>
    </section>
  ) : null;
}
