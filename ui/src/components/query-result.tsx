import type { ComponentChildren, JSX } from "preact";
import { ApiError, ApprovalRequiredError } from "../api";
import { ErrorMessage } from "./error-message";
import type { Query } from "./use-query";

/**
 * Renders a load error, with a retry button for network errors, 5xx responses and pending approvals. Retrying calls
 * `reload` for a pending approval, and otherwise reloads the whole page.
 */
export function QueryError({ error, reload }: { error: Error; reload?: () => void }): JSX.Element {
  const awaitsApproval = error instanceof ApprovalRequiredError;
  const isRetryable = awaitsApproval || (error instanceof ApiError && (error.status === 0 || error.status >= 500));
  return (
    <>
      <ErrorMessage error={error} />
      {isRetryable ? (
        <p>
          <button onClick={() => (awaitsApproval && reload ? reload() : location.reload())}>Try again</button>
        </p>
      ) : null}
    </>
  );
}

/** Renders a loading indicator, the query's error, or `children` with the loaded value. */
export function QueryResult<T>(props: { query: Query<T>; children: (value: T) => ComponentChildren }): JSX.Element {
  const { value, error, reload } = props.query;
  if (error) return <QueryError error={error} reload={reload} />;
  return value === undefined ? (
    <p class="quiet loading" role="status">
      Loading…
    </p>
  ) : (
    <>{props.children(value)}</>
  );
}
