import type { JSX } from "preact";
import { get, nullOnStatus } from "../api";
import { Card } from "../components/card";
import { ErrorMessage } from "../components/error-message";
import { PngImage } from "../components/png-image";

interface Application {
  name: string;
  display_name?: string;
  /** A base64-encoded PNG. */
  icon?: string;
  url: string;
}

/** List the applications that the user may log in to. An error is returned, so that it does not hide the server's health. */
export const listOwnApplications = (): Promise<Application[] | Error> =>
  nullOnStatus(get<{ applications: Application[] }>("identity/self/applications"), 400, 403, 404).then(
    (response) => response?.applications ?? [],
    (error: Error) => error,
  );

/** Renders a link to each application. One without an icon shows its initial. */
export function ApplicationTiles({ applications }: { applications: Application[] | Error }): JSX.Element | null {
  if (applications instanceof Error) {
    return (
      <Card title="Your applications could not be loaded">
        <ErrorMessage error={applications} />
      </Card>
    );
  }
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
