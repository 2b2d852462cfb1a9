// Keeps the pages working while the browser translates them, and keeps secrets and names from the translation service.

import { type ComponentChildren, Fragment, h, options } from "preact";

// Unicode reserves these noncharacters for an application's internal use.
const [START, END] = ["\ufdd0", "\ufdd1"];
const MARKS = /[\ufdd0\ufdd1]/;

/** Elements whose content is never translated. */
const LITERAL_ELEMENTS = ["code", "datalist", "output", "pre", "textarea"];
const TRANSLATED_ATTRIBUTES = ["alt", "aria-label", "placeholder", "title"];

export const unmarked = (text: string): string => text.split(MARKS).join("");

/**
 * Mark a name, or anything else that must not be translated. The result can be part of any string that is rendered as
 * text or as an attribute such as `title`. It is only for display: do not send, copy or compare it.
 */
export const verbatim = (text: string): string => text && START + unmarked(text) + END;

export const hasVerbatim = (text: unknown): text is string => typeof text === "string" && MARKS.test(text);

/** Mark a whole message from the server if it has a path or a quotation, because we cannot tell where a name ends. */
export const serverText = (message: string): string => (/[/"]|(^|\s)'/.test(message) ? verbatim(message) : message);

const isText = (child: unknown): child is string | number => typeof child === "string" || typeof child === "number";

/** Render text as a span, with a nested span for each part if some are marked. */
function textSpan(text: string, translate: true | undefined): ComponentChildren {
  if (!text) return null;
  if (!hasVerbatim(text)) return h("span", { textContent: text, translate });
  const parts = text.split(MARKS).map((part, index) => h("span", { textContent: part, translate: index % 2 === 0 }));
  return h("span", null, ...parts);
}

/** Replace each run of text with one span. The other children keep their positions, by which Preact matches them. */
function wrapText(children: ComponentChildren[], translate: true | undefined): ComponentChildren[] {
  let run = "";
  return children.map((child, index) => {
    if (!isText(child)) return child;
    run += child;
    if (isText(children[index + 1])) return null;
    const span = textSpan(run, translate);
    run = "";
    return span;
  });
}

// A translator replaces text nodes with <font> elements. Preact would go on updating the detached nodes, and fail to
// insert anything before them. So Preact gets no text nodes: all text is the `textContent` of an element, and a change
// replaces whatever the translator has put there.
options.vnode = (vnode) => {
  const { type } = vnode;
  if (typeof type !== "string" && type !== Fragment) return;
  const props = vnode.props as Record<string, unknown>;
  const markedAttributes = TRANSLATED_ATTRIBUTES.filter((name) => hasVerbatim(props[name]));
  for (const name of markedAttributes) props[name] = unmarked(props[name] as string);
  const isLiteral = LITERAL_ELEMENTS.includes(type as string);
  if (isLiteral || markedAttributes.length) props.translate = false;
  const children = Array.isArray(props.children) ? props.children : [props.children];
  if (isLiteral || !children.some(isText)) return;
  const text = children.join("");
  if (type === "option") {
    // An option cannot contain elements.
    Object.assign(props, { children: null, textContent: unmarked(text), translate: !hasVerbatim(text) });
  } else if (type !== Fragment && children.every(isText) && !hasVerbatim(text) && !markedAttributes.length) {
    Object.assign(props, { children: null, textContent: text });
  } else {
    props.children = wrapText(children, markedAttributes.length ? true : undefined);
  }
};
