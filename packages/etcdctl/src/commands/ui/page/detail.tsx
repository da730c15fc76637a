// The selected key or folder.
import { humanBytes } from "@etcd-ts/formats/go/strconv";
import { useContext, useState } from "preact/hooks";
import { href } from "./address.ts";
import { BringBack } from "./bring-back.tsx";
import { call, useCall } from "./calls.ts";
import { count, Fate, Lines, Session, Status, visible } from "./parts.tsx";
import { Found } from "./tree.tsx";

/** Longer values are shown without colours. */
const COLOURED_CHARS_MAX = 200_000;

/** Unsaved texts, by key. They outlast the choice of another key or view. */
const drafts = new Map<string, Draft>();
addEventListener("beforeunload", (event) => drafts.size > 0 && event.preventDefault());

export function FolderDetail({ prefix, moment }: { prefix: string; moment: number }) {
  const { isLive, revision } = useContext(Session);
  const at = moment || (isLive ? 0 : revision);
  return (
    <section class="detail" aria-label="Selection">
      <h1>{prefix || "All keys"}</h1>
      {at > 0 && <BringBack key={at} name={prefix} isFolder revision={at} />}
      {moment ? (
        <>
          <h2>Difference between revision {count(moment)} and now</h2>
          <div role="tree">
            <Found key={moment} name="differences" request={{ prefix, revision: moment }} none="Nothing differs." />
          </div>
        </>
      ) : (
        <p class="faint">
          Choose a key to see its value, or a moment under <a href={href({ view: "time" })}>Time</a> to see what has
          changed here. <kbd>/</kbd> searches; the arrow keys move in the tree.
        </p>
      )}
    </section>
  );
}

export function KeyDetail({ name, moment, format }: { name: string; moment: number; format: string | undefined }) {
  const { mayWrite, isLive, revision } = useContext(Session);
  const loaded = useCall("value", { key: name, revision: moment, format }, { under: name });
  const [draft, showDraft] = useState(drafts.get(name));
  const setDraft = (next: Draft | undefined): void => {
    if (next) drafts.set(name, next);
    else drafts.delete(name);
    showDraft(next);
  };
  const mayEdit = mayWrite && isLive && !moment;
  const { stored, fate, toNow } = loaded.answer ?? {};
  const text = stored?.editable;
  return (
    <section class="detail" aria-label="Selection">
      <h1>
        {name} <Fate fate={fate} />
      </h1>
      <Status of={loaded} />
      {loaded.answer && !stored && <p>This key does not exist{moment ? ` at revision ${count(moment)}` : ""}.</p>}
      {stored && (
        <p class="faint">
          {humanBytes(stored.bytes)} · version {count(stored.version)} · created at revision{" "}
          {count(stored.createRevision)} · changed at {count(stored.modRevision)}
          {stored.lease && ` · lease ${stored.lease}`}
        </p>
      )}
      {stored && (moment || !isLive) ? (
        <BringBack key={moment} name={name} revision={moment || revision} replaces={fate === "changed"} />
      ) : null}
      {toNow && (
        <>
          <h2>Difference between revision {count(moment)} and now</h2>
          <Lines lines={toNow} />
        </>
      )}
      {draft && mayEdit && <Editor name={name} draft={draft} latest={stored?.modRevision ?? 0} setDraft={setDraft} />}
      {stored && (
        <>
          <nav aria-label="Format">
            {stored.formats.map((each) => (
              <a href={href({ format: each })} aria-current={each === stored.format}>
                {each}
              </a>
            ))}
            {mayEdit && !draft && text !== undefined && (
              <button
                type="button"
                onClick={() => setDraft({ text, modRevision: stored.modRevision, wasJson: isJson(text) })}
              >
                Edit
              </button>
            )}
          </nav>
          {mayEdit && text === undefined && <p class="faint">{stored.notEditable}</p>}
          <pre class={`value ${stored.format}`}>
            {/Text|Hex/.test(stored.format) ? visible(stored.shown) : coloured(visible(stored.shown))}
          </pre>
          {stored.isCut && <p class="faint">The rest is left out; etcdctl get prints it.</p>}
        </>
      )}
      <History name={name} />
    </section>
  );
}

/** Marks the names of fields in JSON and YAML. */
const coloured = (text: string) =>
  text.length > COLOURED_CHARS_MAX
    ? text
    : text.split(/^([ -]*(?:"[^"\n]*"|[\w./][\w./-]*):)(?=\s)/m).map((part, i) => (i % 2 ? <b>{part}</b> : part));

interface Draft {
  readonly text: string;
  readonly modRevision: number;
  readonly wasJson: boolean;
}

function isJson(text: string): boolean {
  try {
    return typeof JSON.parse(text) === "object";
  } catch {
    return false;
  }
}

interface EditorProps {
  readonly name: string;
  readonly draft: Draft;
  /** The revision of the value that the page shows. */
  readonly latest: number;
  readonly setDraft: (draft: Draft | undefined) => void;
}

function Editor({ name, draft, latest, setDraft }: EditorProps) {
  const { text } = draft;
  const close = (): void => setDraft(undefined);
  const isBroken = draft.wasJson && !isJson(text);
  const [problem, setProblem] = useState("");
  const [hasConflict, setHasConflict] = useState(false);
  const save = (): Promise<void> =>
    call("put", { key: name, text, modRevision: hasConflict ? latest : draft.modRevision }).then(
      (isSaved) => {
        if (isSaved) return close();
        setHasConflict(true);
        setProblem("");
      },
      (error: Error) => setProblem(error.message),
    );
  return (
    <div class="editor">
      <textarea
        aria-label="Value"
        rows={12}
        spellcheck={false}
        value={text}
        onInput={(event) => setDraft({ ...draft, text: event.currentTarget.value })}
      />
      {isBroken && <p class="changed">The value was JSON, but this text is not.</p>}
      {hasConflict && (
        <p role="alert">
          Nothing was saved: another client has{" "}
          {latest ? "changed this key. Its current value is below" : "deleted this key"}.
        </p>
      )}
      {problem && <p role="alert">{problem}</p>}
      <button type="button" class="primary" onClick={save}>
        {hasConflict ? (latest ? "Overwrite" : "Create it again") : isBroken ? "Save anyway" : "Save"}
      </button>{" "}
      <button type="button" onClick={close}>
        Cancel
      </button>
    </div>
  );
}

function History({ name }: { name: string }) {
  const loaded = useCall("history", { key: name }, { under: name });
  if (loaded.problem || loaded.answer?.length === 0) return null;
  return (
    <>
      <h2>History</h2>
      <Status of={loaded} />
      {loaded.answer?.map(({ revision, kind, lines }) => (
        <div class="change">
          <a href={href({ view: "time", rev: String(kind === "deleted" ? revision - 1 : revision) })}>
            Revision {count(revision)}
          </a>{" "}
          <Fate fate={kind} />
          {lines.length > 0 && <Lines lines={lines} />}
        </div>
      ))}
    </>
  );
}
