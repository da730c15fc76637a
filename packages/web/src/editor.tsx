// Edits the value of a key, or of a new one, and shows the difference before it saves.
import { useEffect, useRef, useState } from "preact/hooks";
import type { Layout } from "@etcd-ts/etcdctl/page-api";
import { go, selecting } from "./address.ts";
import { Change } from "./change.tsx";
import type { Editor, Language } from "./code-mirror.ts";
import { Button, Problem } from "./parts.tsx";

const LANGUAGES: readonly Language[] = ["Text", "JSON", "YAML"];
const CHECK_DELAY_MS = 300;

export interface Draft {
  text: string;
  language: Language;
  /** Undefined for a new key. */
  readonly of?: { readonly modRevision: number; readonly lease: string | undefined; readonly layout: Layout };
  /** The text began as a value that the user had revealed. */
  readonly isSecret?: boolean;
  /** Of a new key. */
  name?: string;
  ttl?: string;
}

/** Unsaved texts, by key or folder. They outlast the choice of another key or view. */
const drafts = new Map<string, Draft>();
addEventListener("beforeunload", (event) => drafts.size > 0 && event.preventDefault());

export function useDraft(id: string): [Draft | undefined, (draft: Draft | undefined) => void] {
  const [draft, show] = useState(drafts.get(id));
  const set = (next: Draft | undefined): void => {
    if (next) drafts.set(id, next);
    else drafts.delete(id);
    show(next);
  };
  return [draft, set];
}

const LAYOUT_NOTES = {
  exact: "",
  crlf: "Lines are saved with CRLF, as they are stored.",
  tight: "Valid JSON is saved on one line, as it is stored.",
  spaced: "Valid JSON is saved on one line, as it is stored.",
};

/** Returns -1, which the preview refuses, for anything but a positive whole number. */
function secondsOf(text = ""): number | undefined {
  if (text.trim() === "") return undefined;
  return /^\s*0*[1-9]\d*\s*$/.test(text) ? Number(text) : -1;
}

interface Props {
  /** The key, or the folder of a new key. */
  readonly name: string;
  /** It is changed in place. */
  readonly draft: Draft;
  readonly isRevealed?: boolean;
  readonly close: () => void;
}

export function ValueEditor({ name, draft, isRevealed = false, close }: Props) {
  const host = useRef<HTMLDivElement>(null);
  const nameInput = useRef<HTMLInputElement>(null);
  const editor = useRef<Editor>(null);
  const [problem, setProblem] = useState<string>();
  const [isReviewed, setIsReviewed] = useState(false);
  const { of } = draft;
  const check = (): void => setProblem(editor.current?.problem());
  const review = (): void => {
    check();
    setIsReviewed(true);
  };
  useEffect(() => {
    let timer: ReturnType<typeof setTimeout> | undefined;
    const onChange = (text: string): void => {
      draft.text = text;
      setIsReviewed(false);
      clearTimeout(timer);
      timer = setTimeout(check, CHECK_DELAY_MS);
    };
    nameInput.current?.focus();
    import("./code-mirror.ts").then(
      ({ openEditor }) => {
        if (!host.current) return;
        editor.current = openEditor(host.current, { ...draft, onChange, onSave: review });
        if (of) editor.current.focus();
      },
      () => setProblem("The editor could not be loaded. Is etcdctl ui still running?"),
    );
    return () => editor.current?.destroy();
  }, []);
  const field = (key: "name" | "ttl") => ({
    defaultValue: draft[key] ?? "",
    onInput({ currentTarget }: { currentTarget: HTMLInputElement }) {
      draft[key] = currentTarget.value;
      setIsReviewed(false);
    },
  });
  const { text } = draft;
  const key = draft.name ?? name;
  const anyway = problem ? " anyway" : "";
  return (
    <section class="editor" aria-label="Editor">
      {!of && (
        <div class="buttons">
          <label class="grows">
            Key <input ref={nameInput} spellcheck={false} {...field("name")} />
          </label>
          <label>
            TTL in seconds <input inputMode="numeric" placeholder="none" {...field("ttl")} />
          </label>
        </div>
      )}
      <div ref={host} />
      <Problem text={problem} />
      {!isReviewed ? (
        <div class="buttons">
          <Button kind="primary" onClick={review}>
            {of ? "Save…" : "Create…"}
          </Button>
          <Button onClick={close}>Cancel</Button>
          <label>
            Syntax
            <select
              onChange={({ currentTarget }) => {
                draft.language = currentTarget.value as Language;
                editor.current?.setLanguage(draft.language);
                check();
              }}
            >
              {LANGUAGES.map((each) => (
                <option selected={each === draft.language}>{each}</option>
              ))}
            </select>
          </label>
          <span class="faint">{of && LAYOUT_NOTES[of.layout.kind]}</span>
        </div>
      ) : of ? (
        <Change
          edit={{ action: "save", key, text, layout: of.layout, lease: of.lease, isRevealed }}
          verb={({ revision }) =>
            revision === of.modRevision ? `Save${anyway}` : revision ? "Overwrite" : "Create it again"
          }
          note={({ revision, question }) =>
            revision !== of.modRevision &&
            !question && (
              <p role="alert">
                {revision
                  ? "Another client has changed this key since your edit began. Your text would replace its value as follows."
                  : "This key has been deleted since your edit began."}
              </p>
            )
          }
          onDone={close}
          onBack={() => setIsReviewed(false)}
          back="Back"
        />
      ) : (
        <Change
          edit={{ action: "create", key, text, ttlSeconds: secondsOf(draft.ttl) }}
          verb={`Create${anyway}`}
          onDone={() => {
            close();
            go(selecting(key, false));
          }}
          onBack={() => setIsReviewed(false)}
          back="Back"
        />
      )}
    </section>
  );
}
