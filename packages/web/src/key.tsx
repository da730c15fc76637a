// The selected key: its value, and what can be done with it.
import { humanBytes } from "@etcd-ts/formats/go/strconv";
import { useContext, useState } from "preact/hooks";
import { go, href, selecting } from "./address.ts";
import { BringBack } from "./bring-back.tsx";
import { type Answer, call, useAction, useCall } from "./calls.ts";
import { Change } from "./change.tsx";
import type { Language } from "./code-mirror.ts";
import { useDraft, ValueEditor } from "./editor.tsx";
import { History } from "./history.tsx";
import { LeaseLine } from "./lease.tsx";
import { Button, count, Fate, Lines, Problem, SCROLLS, Session, Status, timeText, visible } from "./parts.tsx";
import { Path } from "./path.tsx";

/** Longer values are shown without colours. */
const COLOURED_CHARS_MAX = 200_000;

type Stored = NonNullable<Answer<"value">["stored"]>;

function languageOf(name: string, { formats }: Stored): Language {
  if (/\.ya?ml$/.test(name)) return "YAML";
  if (formats.includes("JSON") || name.endsWith(".json")) return "JSON";
  return formats.includes("YAML") || formats.includes("Kubernetes") ? "YAML" : "Text";
}

export function KeyDetail({ name, moment, format }: { name: string; moment: number; format: string | undefined }) {
  const { mayWrite, isLive, revision, withCluster, present } = useContext(Session);
  const [masks, setMasks] = useState(true);
  const loaded = useCall("value", { key: name, revision: moment, format, masks, withCluster }, { under: name });
  const [draft, setDraft] = useDraft(`key ${name}`);
  const [action, setAction] = useState<"rename" | "delete">();
  const at = moment || (isLive ? 0 : revision);
  const mayEdit = mayWrite && at === 0;
  // Hide must not wait for the cluster.
  const answer = masks && loaded.answer?.isRevealed ? undefined : loaded.answer;
  const { stored, fate, toNow } = answer ?? {};
  // Only the cluster knows. A namespace comes back with its objects only as a missing key.
  const isUncompared = !isLive && !withCluster && fate !== "deleted" && !name.startsWith("/registry/namespaces/");
  const mayBeChanged = fate === "changed" || isUncompared;
  const hidesDraft = masks && draft?.isSecret === true;
  const reveal = <Button onClick={() => setMasks(!masks)}>{masks ? "Reveal" : "Hide"}</Button>;
  const offersReveal = stored !== undefined && (stored.isMasked || toNow?.[0] === "(masked)" || !masks);
  const edit = (value: Stored): void => {
    const { editing, modRevision, lease } = value;
    if (editing)
      setDraft({
        text: editing.text,
        language: languageOf(name, value),
        isSecret: !masks,
        of: { modRevision, lease, layout: editing.layout },
      });
  };
  const close = (): void => setAction(undefined);
  return (
    <section class="detail" aria-label="Selection" {...SCROLLS}>
      <Path name={name}>
        <Fate fate={fate} />
      </Path>
      <Status of={loaded} />
      {answer && !stored && <p>This key does not exist{at ? ` at revision ${count(at)}` : ""}.</p>}
      {stored && (
        <p class="faint">
          {humanBytes(stored.bytes)} · version {count(stored.version)} · created at revision{" "}
          {count(stored.createRevision)} · changed at {count(stored.modRevision)}
          {stored.timeMs && `, ${timeText(stored.timeMs)}`}
        </p>
      )}
      {stored?.lease && <LeaseLine lease={stored.lease} isLive={at === 0} />}
      {stored && at > 0 && <BringBack target={{ key: name, isFolder: false, revision: at }} replaces={mayBeChanged} />}
      {toNow && (
        <>
          <h2>
            Difference between revision {count(at)} and {present}
          </h2>
          <Lines lines={toNow} />
        </>
      )}
      {draft && mayEdit && !hidesDraft && (
        <ValueEditor name={name} draft={draft} isRevealed={!masks} close={() => setDraft(undefined)} />
      )}
      {mayEdit && hidesDraft && <p class="changed">Your unsaved text is masked until you reveal it.</p>}
      {draft?.isSecret && !offersReveal && reveal}
      {action === "rename" && <Rename name={name} close={close} />}
      {action === "delete" && (
        <Change edit={{ action, key: name }} verb="Delete this key" onDone={close} onBack={close} />
      )}
      {stored && (
        <>
          <div class="buttons">
            <nav aria-label="Format" class="tabs grows">
              {stored.formats.map((each) => (
                <a href={href({ format: each })} aria-current={each === stored.format}>
                  {each}
                </a>
              ))}
            </nav>
            {offersReveal && reveal}
            <Export name={name} moment={moment} format={stored.format} />
            {mayEdit && !draft && !action && (
              <>
                {stored.editing && <Button onClick={() => edit(stored)}>Edit</Button>}
                {!stored.isObject && <Button onClick={() => setAction("rename")}>Rename…</Button>}
                <Button onClick={() => setAction("delete")}>Delete…</Button>
              </>
            )}
          </div>
          {stored.isMasked && <p class="faint">This value is masked until you reveal it.</p>}
          {mayEdit && stored.notEditable && <p class="faint">{stored.notEditable}</p>}
          <pre class={`value ${stored.format}`} {...SCROLLS}>
            {/Text|Hex/.test(stored.format) ? visible(stored.shown) : coloured(visible(stored.shown))}
          </pre>
          {stored.isCut && <p class="changed">The rest is left out. Copy and Download have all of it.</p>}
        </>
      )}
      <History key={masks} name={name} masks={masks} reveal={!offersReveal && !draft?.isSecret && reveal} />
    </section>
  );
}

/** Marks the names of fields in JSON and YAML. */
const coloured = (text: string) =>
  text.length > COLOURED_CHARS_MAX
    ? text
    : text.split(/^([ -]*(?:"[^"\n]*"|[\w./][\w./-]*):)(?=\s)/m).map((part, i) => (i % 2 ? <b>{part}</b> : part));

function Export({ name, moment, format }: { name: string; moment: number; format: string }) {
  const { separator } = useContext(Session);
  const { problem, run } = useAction();
  const [isCopied, setIsCopied] = useState(false);
  const read = () => call("content", { key: name, revision: moment, format });
  const copy = async (): Promise<void> => {
    // Safari lets a page write only what it has announced during the click.
    const text = read().then((content) => new Blob([content.text], { type: "text/plain" }));
    await Promise.all([text, navigator.clipboard.write([new ClipboardItem({ "text/plain": text })])]);
    setIsCopied(true);
    setTimeout(() => setIsCopied(false), 2_000);
  };
  const download = async (): Promise<void> => {
    const bytes = Uint8Array.from(atob((await read()).base64), (character) => character.charCodeAt(0));
    const url = URL.createObjectURL(new Blob([bytes], { type: "application/octet-stream" }));
    Object.assign(document.createElement("a"), {
      href: url,
      download: name.split(separator).at(-1) || "value",
    }).click();
    setTimeout(() => URL.revokeObjectURL(url), 60_000);
  };
  return (
    <>
      <Problem text={problem} />
      <Button onClick={() => run(copy)}>{isCopied ? "Copied" : "Copy"}</Button>
      <Button onClick={() => run(download)}>Download</Button>
    </>
  );
}

function Rename({ name, close }: { name: string; close: () => void }) {
  const [to, setTo] = useState<string>();
  const submit = (event: Event & { currentTarget: HTMLFormElement }): void => {
    event.preventDefault();
    setTo(String(new FormData(event.currentTarget).get("to")));
  };
  const [focus] = useState(() => (input: HTMLInputElement | null) => input?.focus());
  return (
    <>
      <form class="buttons" onSubmit={submit}>
        <label class="grows">
          New name{" "}
          <input name="to" ref={focus} defaultValue={name} spellcheck={false} onInput={() => setTo(undefined)} />
        </label>
        {to === undefined && (
          <>
            <button type="submit" class="primary">
              Preview
            </button>
            <Button onClick={close}>Cancel</Button>
          </>
        )}
      </form>
      {to !== undefined && (
        <Change
          edit={{ action: "rename", key: name, to }}
          verb="Rename this key"
          onDone={() => go(selecting(to, false))}
          onBack={close}
        />
      )}
    </>
  );
}
