import { useEffect, useRef } from "preact/hooks";

/** Call `reload` when `count` changes. Unlike a new dependency of the query, that keeps its value meanwhile. */
export function useReloadOn(count: number, reload: () => void): void {
  const initial = useRef(count);
  useEffect(() => {
    if (count !== initial.current) reload();
  }, [count, reload]);
}
