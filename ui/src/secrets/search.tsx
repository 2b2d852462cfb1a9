import { Search as SearchIcon } from "lucide-preact";
import type { ComponentChildren, JSX, TargetedKeyboardEvent } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import { ErrorMessage } from "../components/error-message";
import { ListItem } from "../components/list-item";
import { useQuery } from "../components/use-query";
import { VirtualList } from "../components/virtual-list";
import { searchForm, searchWords } from "../format";
import { navigate, routeHref } from "../router";
import { verbatim } from "../translation";
import {
  canReuseResults,
  exactMatchesFirst,
  isAtLimit,
  matchesAllWords,
  type SearchHit,
  searchSecrets,
} from "./search-api";

interface Props {
  /** The folder to search, including its mount. Defaults to all mounts. */
  folder?: string;
  /** Paths that are already loaded, which are matched without waiting for the server. */
  knownPaths?: string[];
  placeholder?: string;
  /** Shown while the search field is empty. */
  children: ComponentChildren;
}

/** The history entry keeps the search from which the user has opened a result, so that Back returns to it. */
interface SavedSearch {
  secretSearch?: string;
}

const saveSearch = (secretSearch: string): void => history.replaceState({ ...history.state, secretSearch }, "");

const isFormField = (target: EventTarget | null): boolean =>
  target instanceof Element && target.matches("input, textarea, select");

/**
 * Renders a search field and its results. The / key focuses it, Enter opens the first hit, and Down moves to the list.
 */
export function SecretSearch({ folder = "", knownPaths = [], placeholder = "Search", children }: Props): JSX.Element {
  const [text, setText] = useState(() => (history.state as SavedSearch | null)?.secretSearch ?? "");
  /** Set if Enter was pressed before any results arrived. */
  const [openFirstHit, setOpenFirstHit] = useState(false);
  const inputRef = useRef<HTMLInputElement>(null);
  useEffect(() => {
    const handleShortcut = (event: KeyboardEvent): void => {
      if (event.key !== "/" || event.ctrlKey || event.metaKey || isFormField(event.target)) return;
      event.preventDefault();
      inputRef.current?.focus();
    };
    addEventListener("keydown", handleShortcut);
    return () => removeEventListener("keydown", handleShortcut);
  }, []);
  const words = searchWords(text);
  useEffect(() => {
    if (!text && (history.state as SavedSearch | null)?.secretSearch) saveSearch("");
  }, [text]);
  const handleKeyDown = (event: TargetedKeyboardEvent<HTMLInputElement>): void => {
    if (event.key === "Escape") setText("");
    if (event.key !== "ArrowDown" && !(event.key === "Enter" && words.length)) return;
    event.preventDefault();
    const inputBottom = event.currentTarget.getBoundingClientRect().bottom; // rows above this are scrolled out of view
    const rows = event.currentTarget.closest(".finder")?.querySelectorAll<HTMLElement>(".list a") ?? [];
    const first = Array.from(rows).find((row) => row.getBoundingClientRect().top >= inputBottom);
    saveSearch(text);
    if (event.key === "Enter" && !first) setOpenFirstHit(true);
    else if (event.key === "Enter") first?.click();
    else first?.focus();
  };
  return (
    <div class="finder" onClickCapture={() => saveSearch(text)}>
      <div class="search">
        <SearchIcon />
        <input
          ref={inputRef}
          type="search"
          aria-label="Search"
          placeholder={placeholder}
          autocomplete="off"
          spellcheck={false}
          value={text}
          onInput={(event) => {
            setText(event.currentTarget.value);
            setOpenFirstHit(false);
          }}
          onKeyDown={handleKeyDown}
        />
      </div>
      {words.length ? (
        <SearchResults folder={folder} knownPaths={knownPaths} words={words} openFirstHit={openFirstHit} />
      ) : (
        children
      )}
    </div>
  );
}

/** Debounce delays: for the first query, for follow-up queries, and for searches in secret data. */
const DEBOUNCE_MS = { first: 150, further: 400, data: 600 };
/** Shorter queries match most usernames. */
const MIN_DATA_QUERY_LENGTH = 3;

interface SearchState {
  /** Undefined until the first response. */
  hits?: SearchHit[];
  /** Whether no further search is needed for the current text. */
  isComplete: boolean;
  /** Whether the server has cut off the hits. */
  isCutOff: boolean;
  error?: Error;
}

/** Search for `text`, debounced, unless earlier results already cover it. The caller must filter the hits. */
function useSearch(text: string, folder: string, searchData: boolean): SearchState {
  const [query, setQuery] = useState("");
  const {
    previous,
    value = previous,
    error,
  } = useQuery(
    async () => (query ? { query, hits: await searchSecrets({ query, folder, data: searchData }) } : null),
    [query, folder, searchData],
  );
  const isComplete =
    (searchData && text.length < MIN_DATA_QUERY_LENGTH) ||
    (!!value &&
      (value.query === text || canReuseResults(value.hits, value.query.split(" "), text.split(" "), searchData)));
  const isFetching = query !== (value?.query ?? "") && !error;
  const delayMs = searchData ? DEBOUNCE_MS.data : value ? DEBOUNCE_MS.further : DEBOUNCE_MS.first;
  useEffect(() => {
    if (isComplete || isFetching) return; // the pending response often covers the longer query too
    const timer = setTimeout(() => setQuery(text), delayMs);
    return () => clearTimeout(timer);
  }, [text, isComplete, isFetching, delayMs]);
  return { hits: value?.hits, isComplete, isCutOff: !!value && isAtLimit(value.hits, searchData), error };
}

/** Lists the secrets whose path, metadata, username or URL contains all `words`. */
function SearchResults({
  folder,
  knownPaths,
  words,
  openFirstHit,
}: Required<Pick<Props, "folder" | "knownPaths">> & { words: string[]; openFirstHit: boolean }): JSX.Element {
  const text = words.join(" ");
  const byName = useSearch(text, folder, false);
  const byData = useSearch(text, folder, true);
  const matchesAnyWord = (name: string): boolean => words.some((word) => searchForm(name).includes(word));
  const candidates = [
    ...(byName.hits ?? knownPaths.map((path): SearchHit => ({ path, notes: {} }))),
    ...(byData.hits ?? []),
  ];
  const unique = new Map(candidates.filter((hit) => matchesAllWords(hit, words)).map((hit) => [hit.path, hit]));
  const hits = exactMatchesFirst([...unique.values()], text);
  const firstPath = hits[0]?.path;
  useEffect(() => {
    if (openFirstHit && firstPath) navigate("secrets", firstPath);
  }, [openFirstHit, firstPath]);
  const error = byName.error ?? byData.error;
  const count = hits.length === 1 ? "1 secret" : `${hits.length} secrets`;
  const countNote = error
    ? ", and there may be more"
    : !byName.isComplete || !byData.isComplete
      ? ", searching for more…"
      : byName.isCutOff || byData.isCutOff
        ? ", and there may be more. Add a word to narrow the search."
        : "";
  return (
    <>
      <p class="quiet count" role="status">
        {error && !hits.length ? "" : count + countNote}
      </p>
      <ErrorMessage error={error} />
      <VirtualList label="Search results" items={hits}>
        {({ path, notes, data }, attributes) => {
          const name = path.split("/").pop() ?? "";
          const matchingFields = Object.entries({ ...notes, ...data })
            .map((entry) => entry.join(": "))
            .filter(matchesAnyWord);
          return (
            <ListItem
              {...attributes}
              name={name}
              subtitle={verbatim([path.slice(0, -name.length), ...matchingFields].join(", "))}
              href={routeHref("secrets", path)}
            />
          );
        }}
      </VirtualList>
    </>
  );
}
