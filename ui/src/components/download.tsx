import type { JSX } from "preact";

const toDataUrl = (text: string): string => `data:text/plain,${encodeURIComponent(text)}`;

function triggerDownload(href: string, name: string): void {
  const link = document.createElement("a");
  link.href = href;
  link.download = name;
  link.click();
}

/** Make the browser download `text` as a file. */
export const saveTextAsFile = (text: string, name: string): void => triggerDownload(toDataUrl(text), name);

const OBJECT_URL_LIFETIME_SECONDS = 60;

/** Make the browser download a File that is already in memory. */
export function saveFile(file: File): void {
  const href = URL.createObjectURL(file);
  triggerDownload(href, file.name);
  setTimeout(() => URL.revokeObjectURL(href), OBJECT_URL_LIFETIME_SECONDS * 1000);
}

interface DownloadLinkProps {
  text: string;
  name: string;
  label: string;
  kind?: "main";
  onClick?: () => void;
}

/** Renders a link that downloads `text` as a file. */
export function DownloadLink(props: DownloadLinkProps): JSX.Element {
  return (
    <a
      class={props.kind === "main" ? "button main" : "button"}
      href={toDataUrl(props.text)}
      download={props.name}
      onClick={props.onClick}
    >
      {props.label}
    </a>
  );
}
