import type { JSX } from "preact";
import { useEffect } from "preact/hooks";
import type { ApiResponse, Data } from "../api";
import { Button } from "../components/button";
import { DescriptionList } from "../components/description-list";
import { MaskedValue } from "../components/masked-value";
import { useShownOnce } from "../components/shown-once";
import { formatDuration } from "../format";
import { extendSessionForLease } from "../login/token-renewal";
import { formatValue } from "../secrets/diff";
import { isNonSensitive } from "../secrets/value-kinds";
import { LeaseNotice } from "./lease-notice";

/** Shows the data that an engine returned, such as credentials, and extends the session to outlast their lease. */
export function ResponseData({
  response: { data, leaseSeconds },
  onClose,
}: {
  response: ApiResponse;
  onClose: () => void;
}): JSX.Element {
  useShownOnce("Close this dialog? These values may not be shown again.");
  useEffect(() => {
    if (leaseSeconds) extendSessionForLease(leaseSeconds);
  }, [leaseSeconds]);
  return (
    <div role="status">
      {leaseSeconds ? <p>Valid for {formatDuration(leaseSeconds)}.</p> : null}
      {leaseSeconds ? <LeaseNotice /> : null}
      <ResponseFields data={data} />
      <p>
        <Button label="Done" kind="main" onClick={onClose} />
      </p>
    </div>
  );
}

/** Lists the fields of a response, and masks those that may be secret. */
export function ResponseFields({ data }: { data: Data }): JSX.Element {
  return (
    <DescriptionList
      items={Object.entries(data).map(([key, value]) => [
        key,
        value == null || value === "" ? null : (
          <MaskedValue
            value={formatValue(value)}
            label={key}
            alwaysVisible={typeof value !== "string" || isNonSensitive(key, value) || /_(time|type)$/.test(key)}
          />
        ),
      ])}
    />
  );
}
