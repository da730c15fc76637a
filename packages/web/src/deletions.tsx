// The entries of `etcdctl deletions`: their list, and one of them with its keys.
import { useContext, useEffect, useState } from "preact/hooks";
import { type Address, go, href, revisionOf, selecting } from "./address.ts";
import { BringBack } from "./bring-back.tsx";
import { type Answer, type Request, useCall } from "./calls.ts";
import { Button, clockText, count, keysText, nameText, SCROLLS, Session, Status, timeText } from "./parts.tsx";
import { WholeHistory } from "./whole-history.tsx";

type Entry = Answer<"deletions">["entries"][number];

const REFRESH_MS = 3_000;
const STATES = { missing: "deleted", terminating: "deleted", replaced: "changed", restored: "added", present: "added" };

function useSearch({ lost, routine, whole }: Address) {
  const { withCluster } = useContext(Session);
  return { find: lost, includesRoutine: routine !== undefined, isWhole: whole !== undefined, withCluster };
}

function State({ entry: { counts, isRoutine, isCurrent } }: { entry: Entry }) {
  const { kind } = useContext(Session);
  const open = Object.entries(counts).flatMap(([state, number]) => (number > 0 ? `${count(number)} ${state}` : []));
  return (
    <span class={isRoutine ? "faint" : open.length > 0 ? "deleted" : "added"}>
      {isRoutine && "routine, "}
      {open.join(", ") || "all are back"}
      {!isCurrent && ` at the end of the ${kind === "file" ? "snapshot" : "backup"}`}
    </span>
  );
}

const whenText = ({ revision, timeMs, part, chain, isUndated }: Entry): string =>
  isUndated
    ? `after revision ${count(revision - 1)}`
    : `revision ${count(revision)}${part > 0 ? ` of chain ${chain}` : ""}${timeMs ? `, ${timeText(timeMs)}` : ""}`;

function entryHref({ id, revision, place, isFolder, part }: Entry, oldest = 0): string {
  // The tree has only the revisions of the part that the page shows.
  const state = part > 0 ? { rev: undefined, part: String(part) } : { rev: String(Math.max(revision - 1, oldest)) };
  return href({ view: "time", ...selecting(place, isFolder), ...state, deletion: id });
}

/** Follows the cluster while a search is cheap. Reading a long history again would slow down the member's writes. */
function useDeletions(search: Request<"deletions">) {
  const loaded = useCall("deletions", search, {
    under: "",
    isScan: true,
    outlastsFailure: true,
    pauseMs: REFRESH_MS,
    unless: ({ isCheap }) => !isCheap,
  });
  useEffect(() => {
    const stop = new AbortController();
    for (const name of ["restored", "undone"]) addEventListener(name, loaded.reload, { signal: stop.signal });
    return () => stop.abort();
  });
  return loaded;
}

/** Says on the first view that something is missing. */
export function LossNotice() {
  const { withCluster } = useContext(Session);
  const loaded = useDeletions({ withCluster });
  const { entries = [], more = 0 } = loaded.answer ?? {};
  const [newest, ...older] = entries.filter(({ isAccident }) => isAccident);
  const isFollowing = loaded.answer?.isCheap && !loaded.problem;
  const age = loaded.answer && loaded.isOutdated && !isFollowing && (
    <>
      As of {clockText(loaded.atMs ?? 0)}.{" "}
      <Button kind="link" onClick={loaded.reload}>
        Search again
      </Button>
    </>
  );
  if (!newest) return age ? <p class="faint loss-age">No deleted key was missing. {age}</p> : null;
  const others = older.length + more;
  return (
    <p class="notice loss">
      Deleted and not back: <b>{newest.summary}</b> (<State entry={newest} />)
      {others > 0 && `, and ${count(others)} earlier ${others === 1 ? "deletion" : "deletions"}`}.{" "}
      <a href={href({ view: "time", key: undefined, folder: undefined })}>Show what is missing</a> {age}
    </p>
  );
}

/** @param props.oldest the oldest revision that the source still has */
export function Deletions({ address, oldest }: { address: Address; oldest: number }) {
  const { isLive } = useContext(Session);
  const search = useSearch(address);
  const loaded = useDeletions(search);
  const { entries = [], more = 0, firstRevision = 0, lastRevision = 0, routineKeys = 0 } = loaded.answer ?? {};
  const { earlierParts = 0, omitsParts = false } = loaded.answer ?? {};
  const hasEarlier = firstRevision > oldest + 1;
  const find = (event: Event & { currentTarget: HTMLFormElement }): void => {
    event.preventDefault();
    go({ lost: String(new FormData(event.currentTarget).get("lost")) || undefined });
  };
  return (
    <section class="steps deletions" aria-label="Deletions" aria-busy={loaded.isStale}>
      <form onSubmit={find} key={address.lost}>
        <h2>Deletions</h2>
        <input
          type="search"
          name="lost"
          aria-label="Find a deleted key"
          placeholder="Find a deleted key"
          defaultValue={address.lost ?? ""}
          onInput={({ currentTarget }) => currentTarget.value === "" && go({ lost: undefined })}
        />
      </form>
      <Status of={loaded} />
      {loaded.answer && entries.length === 0 && (
        <p>
          {search.find
            ? "No key with that name was deleted in these revisions."
            : "No key that was deleted in these revisions is missing."}
        </p>
      )}
      {!isLive && loaded.answer?.isCurrent === false && entries.length === 0 && (
        <p class="changed">
          Deletions after revision {count(lastRevision)} are not in this source. Compare it with the live cluster to
          find them.
        </p>
      )}
      {entries.map((entry) => (
        <a
          href={entryHref(entry, oldest)}
          aria-current={entry.id === address.deletion && entry.part === revisionOf(address.part)}
        >
          <b>{entry.summary}</b>
          <State entry={entry} /> <span class="faint">· {whenText(entry)}</span>
        </a>
      ))}
      {more > 0 && (
        <p class="changed">{count(more)} older entries are not listed. Search by name, or run etcdctl deletions.</p>
      )}
      {omitsParts && (
        <p class="changed">
          The backup has earlier parts, which were not searched.{" "}
          <Button kind="link" onClick={() => go({ whole: "1" })}>
            Search all parts
          </Button>
        </p>
      )}
      {loaded.answer && (
        <p class="faint">
          Searched revisions {count(firstRevision)} to {count(lastRevision)}
          {earlierParts > 0 &&
            `, and ${count(earlierParts)} earlier ${earlierParts === 1 ? "part" : "parts"} of the backup`}
          {hasEarlier ? ", which is not all of the history. " : ". "}
          {!search.find && (routineKeys > 0 || search.includesRoutine) && (
            <Button kind="link" onClick={() => go({ routine: search.includesRoutine ? undefined : "1" })}>
              {search.includesRoutine ? "Hide routine deletions" : `Show routine deletions (${keysText(routineKeys)})`}
            </Button>
          )}
        </p>
      )}
      {hasEarlier && !search.isWhole && <WholeHistory title="Earlier…" start={() => go({ whole: "1" })} />}
    </section>
  );
}

export function DeletionDetail({ id, address }: { id: string; address: Address }) {
  const search = useSearch(address);
  const part = revisionOf(address.part);
  const loaded = useCall(
    "deletion",
    { ...search, id, part },
    { under: "", isScan: true, outlastsFailure: true, pauseMs: REFRESH_MS, unless: ({ keyCount }) => keyCount > 1_000 },
  );
  const entry = loaded.answer;
  const [{ isAll, toggled }, setChoice] = useState({ isAll: true, toggled: [] as readonly string[] });
  const isWhole = isAll && toggled.length === 0;
  const ticked = entry?.keys.map(({ key }) => key).filter((key) => isAll !== toggled.includes(key)) ?? [];
  // The keys beyond the list have no boxes. They go with the box in the heading, unless a search hides some.
  const takesUnlisted = isAll && entry !== undefined && entry.keys.length + entry.more === entry.keyCount;
  const isEmpty = takesUnlisted ? toggled.length === entry.keyCount : ticked.length === 0;
  const toggle = (name: string): void =>
    setChoice({
      isAll,
      toggled: toggled.includes(name) ? toggled.filter((each) => each !== name) : [...toggled, name],
    });
  return (
    <section class="detail" aria-label="Selection" {...SCROLLS}>
      <h1 class="prose">Deletion{entry && ` of ${entry.summary}`}</h1>
      <Status of={loaded} />
      {entry && (
        <>
          <p>
            <State entry={entry} />{" "}
            <span class="faint">
              · {!entry.isUndated && "began at "}
              {whenText(entry)} · {keysText(entry.keyCount)} in all
            </span>
          </p>
          {entry.isCut && (
            <p class="changed">This deletion may have begun before the oldest revision, so it may lack keys.</p>
          )}
          {isEmpty ? (
            <p>Select the keys to bring back.</p>
          ) : (
            <BringBack
              target={{ deletion: id, part, ...(takesUnlisted ? { except: toggled } : { only: ticked }) }}
              search={search}
            />
          )}
          {part > 0 && (
            <p class="faint">
              This deletion is in an earlier part of the backup, which the tree does not show. To browse its keys, start
              etcdctl ui with --chain={entry.chain} --rev={entry.revision - 1}.
            </p>
          )}
          {search.find && <p class="faint">Only the keys that match "{search.find}" are listed, and can come back.</p>}
          {part === 0 && entry.counts.replaced > 0 && (
            <p class="faint">A key that was created again stays as it is. To overwrite it, click its name.</p>
          )}
          <table class="lost" aria-label="Deleted keys">
            <thead>
              <tr>
                <th>
                  <input
                    type="checkbox"
                    aria-label="Select all keys"
                    checked={isWhole}
                    onChange={() => setChoice({ isAll: !isWhole, toggled: [] })}
                  />
                </th>
                <th>Key</th>
                <th>State</th>
              </tr>
            </thead>
            <tbody>
              {entry.keys.map(({ key, state = "missing", stateRevision, isEssential }) => (
                <tr>
                  <td>
                    <input
                      type="checkbox"
                      aria-label={`Select ${key}`}
                      checked={isAll !== toggled.includes(key)}
                      onChange={() => toggle(key)}
                    />
                  </td>
                  <td class="name" title={key}>
                    {part > 0 ? (
                      nameText(key)
                    ) : (
                      <a href={href({ ...selecting(key, false), rev: String(stateRevision) })}>{nameText(key)}</a>
                    )}
                  </td>
                  <td class={isEssential ? STATES[state] : "faint"}>{state}</td>
                </tr>
              ))}
            </tbody>
          </table>
          {entry.keys.some(({ isEssential }) => !isEssential) && (
            <p class="faint">Keys with a grey state are not counted, because new ones take their place.</p>
          )}
          {entry.more > 0 && (
            <p class="changed">
              {keysText(entry.more)} more are not listed, {takesUnlisted ? "but are selected" : "and not selected"}.
              "Find a deleted key" searches them.
            </p>
          )}
        </>
      )}
    </section>
  );
}
