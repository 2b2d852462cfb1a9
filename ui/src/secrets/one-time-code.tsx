import { Copy } from "lucide-preact";
import type { JSX } from "preact";
import { useEffect, useState } from "preact/hooks";
import { Button } from "../components/button";
import { copyToClipboard } from "../components/clipboard";
import { MaskedValue } from "../components/masked-value";
import { useQuery } from "../components/use-query";

/** Renders the current TOTP code with a countdown. If `value` is not a valid TOTP key, it is shown masked instead. */
export function OneTimeCode({ value, label }: { value: string; label: string }): JSX.Element {
  const [now, setNow] = useState(() => Date.now() / 1000);
  const totpModule = useQuery(() => import("./totp"), []); // keeps the hash functions out of the main bundle
  const totp = totpModule.value?.parseTotp(value);
  useEffect(() => {
    const timer = setInterval(() => setNow(Date.now() / 1000), 1000);
    return () => clearInterval(timer);
  }, []);
  if (!totpModule.value || !totp) return <MaskedValue value={value} label={label} />;
  const text = totpModule.value.generateTotpCode(totp, now);
  const secondsLeft = totp.period - (Math.floor(now) % totp.period);
  const half = text.length / 2;
  return (
    <span class="hidden-value one-time">
      <code aria-label={text}>
        {text.slice(0, half)} {text.slice(half)}
      </code>
      <small class={secondsLeft <= 5 ? "soon" : "quiet"}>{secondsLeft} s</small>
      <Button
        label={`Copy ${label}`}
        icon={Copy}
        iconOnly
        kind="bare"
        onClick={() => void copyToClipboard(text, "the code")}
      />
    </span>
  );
}
