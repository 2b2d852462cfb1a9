import { Star } from "lucide-preact";
import type { JSX } from "preact";
import { Button } from "../components/button";
import { showErrorToast } from "../components/toast";
import { useQuery } from "../components/use-query";
import { verbatim } from "../translation";
import { listStoredFavourites, setFavourite } from "./favourites";

interface Props {
  /** The secret's path, including its mount. */
  path: string;
  onChanged?: () => void;
}

/** Renders a star that toggles whether a secret is among the favourites on the dashboard. */
export function FavouriteButton({ path, onChanged }: Props): JSX.Element | null {
  const query = useQuery(listStoredFavourites, []);
  if (!query.value) return null;
  const isFavourite = query.value.includes(path);
  const name = verbatim(path.split("/").pop() ?? "");
  const toggle = async (): Promise<void> => {
    await setFavourite(path, !isFavourite);
    query.reload();
    onChanged?.();
  };
  return (
    <Button
      label={isFavourite ? `Remove ${name} from favourites` : `Add ${name} to favourites`}
      icon={Star}
      iconOnly
      kind="bare"
      data-on={isFavourite || undefined}
      onClick={() => void toggle().catch(showErrorToast)}
    />
  );
}
