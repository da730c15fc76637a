// The entries of `etcdctl deletions`: their list, and one of them with its keys.
import { useContext, useEffect } from "preact/hooks";
import { type Address, go, href, revisionOf, selecting } from "./address.ts";
import { BringBack } from "./bring-back.tsx";
import { type Answer, useCall } from "./calls.ts";
import { Button, count, keysText, nameText, SCROLLS, Session, Status, timeText } from "./parts.tsx";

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

const whenText = ({ revision, timeMs, part, chain }: Entry): string =>
  `revision ${count(revision)}${part > 0 ? ` of chain ${chain}` : ""}${timeMs ? `, ${timeText(timeMs)}` : ""}`;

/** @param props.oldest the oldest revision that the source still has */
export function Deletions({ address, oldest }: { address: Address; oldest: number }) {
  const { isLive } = useContext(Session);
  const search = useSearch(address);
  const loaded = useCall("deletions", search, {
    under: "",
    isScan: true,
    pauseMs: REFRESH_MS,
    unless: ({ isCheap }) => !isCheap,
  });
  useEffect(() => {
    addEventListener("restored", loaded.reload);
    return () => removeEventListener("restored", loaded.reload);
  });
  const { entries = [], more = 0, firstRevision = 0, lastRevision = 0, routineKeys = 0 } = loaded.answer ?? {};
  const { earlierParts = 0, omitsParts = false } = loaded.answer ?? {};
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
      {!isLive && loaded.answer && entries.length === 0 && (
        <p class="changed">
          Deletions after revision {count(lastRevision)} are not in this source. Compare a folder with the live cluster
          to find them.
        </p>
      )}
      {entries.map((entry) => {
        const { revision, place, isFolder, summary, part } = entry;
        // The tree has only the revisions of the part that the page shows.
        const state = part > 0 ? { rev: undefined, part: String(part) } : { rev: String(revision - 1) };
        const text = (
          <>
            <b>{summary}</b>
            <State entry={entry} /> <span class="faint">· {whenText(entry)}</span>
          </>
        );
        return entry.isCompacted || (part === 0 && revision <= oldest) ? (
          <p class="entry">
            {text} <span class="faint">· compacted: open a backup with --from</span>
          </p>
        ) : (
          <a
            href={href({ ...selecting(place, isFolder), ...state, deletion: String(revision) })}
            aria-current={String(revision) === address.deletion && part === revisionOf(address.part)}
          >
            {text}
          </a>
        );
      })}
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
          {firstRevision > oldest + 1 ? ", which is not all of the history. " : ". "}
          {!search.find && (routineKeys > 0 || search.includesRoutine) && (
            <Button kind="link" onClick={() => go({ routine: search.includesRoutine ? undefined : "1" })}>
              {search.includesRoutine ? "Hide routine deletions" : `Show routine deletions (${keysText(routineKeys)})`}
            </Button>
          )}
        </p>
      )}
    </section>
  );
}

export function DeletionDetail({ revision, address }: { revision: number; address: Address }) {
  const search = useSearch(address);
  const part = revisionOf(address.part);
  const loaded = useCall(
    "deletion",
    { ...search, revision, part },
    { under: "", isScan: true, pauseMs: REFRESH_MS, unless: ({ keyCount }) => keyCount > 1_000 },
  );
  const entry = loaded.answer;
  return (
    <section class="detail" aria-label="Selection" {...SCROLLS}>
      <h1 class="prose">Deletion{entry && ` of ${entry.summary}`}</h1>
      <Status of={loaded} />
      {entry && (
        <>
          <p>
            <State entry={entry} />{" "}
            <span class="faint">
              · began at {whenText(entry)} · {keysText(entry.keyCount)} in all
            </span>
          </p>
          <BringBack target={{ deletion: revision, part }} />
          {part > 0 && (
            <p class="faint">
              This deletion is in an earlier part of the backup, which the tree does not show. To browse its keys, start
              etcdctl ui with --chain={entry.chain} --rev={revision - 1}.
            </p>
          )}
          {search.find && (
            <p class="faint">
              Only the keys that match "{search.find}" are listed.
              {part === 0 && " Choose one to bring back only that key."}
            </p>
          )}
          <table class="lost" aria-label="Deleted keys">
            <thead>
              <tr>
                <th>Key</th>
                <th>State</th>
              </tr>
            </thead>
            <tbody>
              {entry.keys.map(({ key, state = "missing", stateRevision, isEssential }) => (
                <tr>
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
            <p class="faint">Keys with a grey state are not counted, because Kubernetes makes such objects again.</p>
          )}
          {entry.more > 0 && (
            <p class="changed">{keysText(entry.more)} more are not listed. "Find a deleted key" searches them.</p>
          )}
        </>
      )}
    </section>
  );
}
