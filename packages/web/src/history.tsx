// The changes of one key, newest first.
import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { href } from "./address.ts";
import { useCall } from "./calls.ts";
import { Button, count, Fate, Lines, Status, timeText } from "./parts.tsx";
import { WholeHistory } from "./whole-history.tsx";

const LIMIT = { first: 20, growth: 5 };

/** @param props.reveal the button for masked changes, unless the value has one */
export function History({ name, masks, reveal }: { name: string; masks: boolean; reveal: ComponentChildren }) {
  const [limit, setLimit] = useState(LIMIT.first);
  const [searchesAll, setSearchesAll] = useState(false);
  const isScan = searchesAll || limit > LIMIT.first;
  const loaded = useCall(
    "versions",
    { key: name, limit, searchesAll, masks },
    { under: name, isScan, unless: () => isScan },
  );
  const { changes = [], end, first = 0, hasMore } = loaded.answer ?? {};
  return (
    <section aria-label="History">
      <h2>History</h2>
      <Status of={loaded} />
      {(!masks || changes.some(({ lines }) => lines[0] === "(masked)")) && reveal}
      {changes.map(({ revision, timeMs, kind, lines }) => (
        <div class="change">
          <a
            href={href({
              view: "time",
              rev: String(kind === "deleted" ? revision - 1 : revision),
              deletion: undefined,
            })}
          >
            Revision {count(revision)}
          </a>{" "}
          <Fate fate={kind} /> <span class="faint">{timeText(timeMs)}</span>
          {lines.length > 0 && <Lines lines={lines} />}
        </div>
      ))}
      {end === "limit" && (
        <p class="faint">
          These are the last {count(changes.length)} changes.{" "}
          {hasMore ? (
            <Button kind="link" onClick={() => setLimit(limit * LIMIT.growth)}>
              Show older changes
            </Button>
          ) : (
            "etcdctl history prints all."
          )}
        </p>
      )}
      {(end === "compacted" || (end === "start" && first > 1)) && (
        <p class="faint">The history before revision {count(first)} is not available.</p>
      )}
      {end === "start" && changes.length === 0 && <p class="faint">No change of this key was found.</p>}
      {end === "unsearched" && (
        <div class="faint">
          The key may have existed and been deleted earlier.{" "}
          <WholeHistory title="Search for that…" start={() => setSearchesAll(true)} />
        </div>
      )}
    </section>
  );
}
