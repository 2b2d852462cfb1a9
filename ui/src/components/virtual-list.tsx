import type { ComponentChildren, HTMLAttributes, JSX } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";

/** Used until a row can be measured. */
const DEFAULT_ROW_HEIGHT_PX = 56;
/** Rows rendered beyond each edge of the viewport, so that scrolling shows no gaps. */
const OVERSCAN_ROWS = 12;
/** Rows left visible above the initial row. */
const CONTEXT_ROWS = 4;

interface Props<T> {
  label: string;
  items: readonly T[];
  /** Renders a `ListItem`, which must receive `attributes`. All rows must have the same height. */
  children: (item: T, attributes: HTMLAttributes<HTMLLIElement>) => ComponentChildren;
  /** The row to scroll to on mount. */
  initialIndex?: number;
  /** Called after each render with the range of rendered rows. `last` is exclusive. */
  onRangeRendered?: (first: number, last: number) => void;
}

/** Renders only the rows near the viewport. The arrow keys, Home and End move the focus between rows. */
export function VirtualList<T>({ label, items, children, initialIndex = 0, onRangeRendered }: Props<T>): JSX.Element {
  const listRef = useRef<HTMLUListElement>(null);
  const rowHeight = useRef(DEFAULT_ROW_HEIGHT_PX);
  const pendingFocusIndex = useRef(-1); // the row to focus once it is rendered
  const [[first, last], setRange] = useState([0, 2 * OVERSCAN_ROWS]);

  const updateRange = (): void => {
    const bounds = listRef.current?.getBoundingClientRect();
    if (!bounds) return;
    rowHeight.current = (listRef.current?.querySelector("li") as HTMLElement | null)?.offsetHeight || rowHeight.current;
    const top = Math.floor(-bounds.top / rowHeight.current);
    const next = [
      Math.max(0, top - OVERSCAN_ROWS),
      Math.max(0, top + Math.ceil(innerHeight / rowHeight.current)) + OVERSCAN_ROWS, // the list may be far below
    ] as const;
    setRange((previous) =>
      Math.abs(previous[0] - next[0]) + Math.abs(previous[1] - next[1]) < 4 ? previous : [...next],
    );
  };
  useLayoutEffect(() => {
    updateRange();
    addEventListener("scroll", updateRange, { capture: true, passive: true }); // capture: any ancestor may scroll
    addEventListener("resize", updateRange);
    return () => {
      removeEventListener("scroll", updateRange, { capture: true });
      removeEventListener("resize", updateRange);
    };
  }, [items]);
  useLayoutEffect(() => {
    if (listRef.current) {
      const { style } = listRef.current; // padding stands in for the rows that are not rendered
      style.paddingTop = `${Math.min(first, items.length) * rowHeight.current}px`;
      style.paddingBottom = `${Math.max(0, items.length - last) * rowHeight.current}px`;
    }
    onRangeRendered?.(first, Math.min(last, items.length));
    const row = listRef.current?.querySelector<HTMLElement>(
      `[aria-posinset="${pendingFocusIndex.current + 1}"] :is(a, button)`,
    );
    if (row) {
      pendingFocusIndex.current = -1;
      row.focus({ preventScroll: true });
    }
  });
  useLayoutEffect(() => {
    if (initialIndex > CONTEXT_ROWS) scrollToOffset(listRef.current, (initialIndex - CONTEXT_ROWS) * rowHeight.current);
    // eslint-disable-next-line react-hooks/exhaustive-deps -- Later renders must not move the list.
  }, []);

  const handleKeyDown = (event: KeyboardEvent): void => {
    const target = event.target as HTMLElement;
    if (target.closest("dialog")) return; // a dialog opened from a row handles its own keys
    const row = target.closest<HTMLElement>("[aria-posinset]");
    const currentIndex = Number(row?.getAttribute("aria-posinset") ?? 0) - 1;
    const next = { ArrowDown: currentIndex + 1, ArrowUp: currentIndex - 1, Home: 0, End: items.length - 1 }[event.key];
    if (next === undefined || next < 0 || next >= items.length) return;
    event.preventDefault();
    pendingFocusIndex.current = next;
    const nextRow = listRef.current?.querySelector(`[aria-posinset="${next + 1}"]`);
    if (nextRow) nextRow.scrollIntoView({ block: "nearest" });
    else scrollToOffset(listRef.current, next * rowHeight.current);
    setRange(([start, end]) => [start, end]); // forces a render, which moves the focus
  };
  const rows = items.slice(first, last);
  return (
    <ul class="list" ref={listRef} aria-label={label} onKeyDown={handleKeyDown}>
      {rows.map((item, index) =>
        children(item, {
          key: first + index,
          "aria-setsize": items.length,
          "aria-posinset": first + index + 1,
        } as HTMLAttributes<HTMLLIElement>),
      )}
    </ul>
  );
}

/** Scroll the list's nearest scrollable ancestor so that the point `pixels` below the list's top is at its top. */
function scrollToOffset(list: HTMLElement | null, pixels: number): void {
  let scroller = list?.parentElement ?? null;
  while (scroller && !/auto|scroll/.test(getComputedStyle(scroller).overflowY)) scroller = scroller.parentElement;
  scroller ??= document.documentElement;
  if (list) scroller.scrollTop += list.getBoundingClientRect().top - scroller.getBoundingClientRect().top + pixels;
}
