import type { ComponentChildren, JSX } from "preact";
import { ApiError, ApprovalRequiredError } from "../api";
import { OutdatedApprovalError } from "../approvals/approved-reads";
import { PROXY_LOGIN_MESSAGE } from "../proxy-errors";
import { ErrorMessage } from "./error-message";
import type { Query } from "./use-query";

/** Renders a load error, with a retry button for network errors, 5xx responses and pending approvals. */
export function QueryError({ error, reload }: { error: Error; reload?: () => void }): JSX.Element {
  const isRetryable =
    error instanceof ApprovalRequiredError ||
    error instanceof OutdatedApprovalError ||
    (error instanceof ApiError && (error.status === 0 || error.status >= 500));
  // After a proxy's login has expired, only loading the whole page leads to its login form.
  const needsPage = !reload || error.message === PROXY_LOGIN_MESSAGE;
  return (
    <>
      <ErrorMessage error={error} />
      {isRetryable ? (
        <p>
          <button type="button" onClick={() => (needsPage ? location.reload() : reload())}>
            {error instanceof OutdatedApprovalError ? "Request approval" : "Try again"}
          </button>
        </p>
      ) : null}
    </>
  );
}

/** Renders the query's error, and `children` with its value. A failed reload thus keeps what the user has typed. */
export function QueryResult<T>(props: { query: Query<T>; children: (value: T) => ComponentChildren }): JSX.Element {
  const { value, error, reload } = props.query;
  return (
    <>
      {error ? <QueryError error={error} reload={reload} /> : null}
      {value === undefined && !error ? (
        <p class="quiet loading" role="status">
          Loading…
        </p>
      ) : null}
      <>{value === undefined ? null : props.children(value)}</>
    </>
  );
}
