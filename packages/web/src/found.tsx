// The keys that a scan finds. A scan comes in parts of about a second, and the user can stop it.
import { useState } from "preact/hooks";
import { href, selecting } from "./address.ts";
import { type Request, useCall } from "./calls.ts";
import { Button, Fate, keysText, nameText, Status } from "./parts.tsx";

/** A scan pauses after it has found this many keys. */
const FOUND_ENOUGH = 200;

interface Props {
  readonly name: "search" | "differences";
  readonly request: Request<"search" | "differences">;
  readonly none: string;
  readonly selected?: string | undefined;
  /** Number of keys that earlier parts have found; undefined in the first. */
  readonly before?: number;
  /** Whether an earlier part has said that it could not search some values. */
  readonly hasNote?: boolean;
  /** The scan pauses at this number of keys. */
  readonly limit?: number;
}

/** The user has asked for a search. A difference is shown unasked, so only its first part starts by itself. */
export function Found(props: Props) {
  const [round, setRound] = useState(0);
  return (
    <Part
      {...props}
      key={round}
      limit={props.name === "search" ? FOUND_ENOUGH : 0}
      restart={() => setRound(round + 1)}
    />
  );
}

function Part(props: Props & { readonly restart: () => void }) {
  const { name, request, none, selected, before, limit = 0 } = props;
  const isFirst = before === undefined;
  const loaded = useCall(name, request, {
    // A search of an earlier revision stays true.
    under: isFirst && (name === "differences" || request.revision === 0) ? request.prefix : undefined,
    isScan: true,
    unless: ({ next }) => name === "search" || !isFirst || next !== undefined,
  });
  const [hasMore, setHasMore] = useState(false);
  const { entries = [], next, note } = loaded.answer ?? {};
  const found = (before ?? 0) + entries.length;
  return (
    <>
      <Status of={isFirst ? { ...loaded, reload: props.restart } : loaded} />
      {entries.map(({ key, fate }) => (
        <a class={`row flat ${fate ?? ""}`} aria-current={key === selected} href={href(selecting(key, false))}>
          <span class="name">{nameText(key)}</span>
          <Fate fate={fate} />
        </a>
      ))}
      {loaded.answer && !next && <p class="faint">{found === 0 ? none : `${keysText(found)} in all.`}</p>}
      {note && !props.hasNote && <p class="faint">{note}</p>}
      {next && (found < limit || hasMore) ? (
        <Part
          {...props}
          request={{ ...request, from: next }}
          before={found}
          hasNote={props.hasNote || note !== undefined}
          limit={hasMore ? found + FOUND_ENOUGH : limit}
        />
      ) : (
        next && (
          <p class="faint">
            {keysText(found)} so far; later keys have not been read.{" "}
            <Button kind="link" onClick={() => setHasMore(true)}>
              Continue
            </Button>
          </p>
        )
      )}
    </>
  );
}
