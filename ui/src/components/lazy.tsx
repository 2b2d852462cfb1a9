import type { FunctionComponent } from "preact";
import { ApiError } from "../api";
import { QueryResult } from "./query-result";
import { useQuery } from "./use-query";

/** Wrap a component so that its code is loaded on first render, which keeps the main bundle small. */
export function lazy<P = {}>(load: () => Promise<FunctionComponent<P>>): FunctionComponent<P> {
  return (props) => {
    const query = useQuery(async () => {
      const Component = await load().catch(() => {
        // Also happens after a server upgrade, which changes the chunk names.
        throw new ApiError(0, ["This part of the UI could not be loaded."], "read", "", {});
      });
      return { Component };
    }, []);
    return <QueryResult query={query}>{({ Component }) => <Component {...props} />}</QueryResult>;
  };
}
