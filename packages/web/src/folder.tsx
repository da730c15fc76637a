// The selected folder: a table of its keys, and what can be done with it.
import { humanBytes } from "@etcd-ts/formats/go/strconv";
import { useContext, useState } from "preact/hooks";
import { go, href, selecting } from "./address.ts";
import { BringBack } from "./bring-back.tsx";
import { useCall } from "./calls.ts";
import { Change } from "./change.tsx";
import { useDraft, ValueEditor } from "./editor.tsx";
import { Found } from "./found.tsx";
import { useTtls } from "./lease.tsx";
import { Button, count, keysText, nameText, SCROLLS, Session, Status, timeText } from "./parts.tsx";
import { Path } from "./path.tsx";

export function FolderDetail({ prefix, moment }: { prefix: string; moment: number }) {
  const { isLive, mayWrite, revision, withCluster, present } = useContext(Session);
  const [draft, setDraft] = useDraft(`folder ${prefix}`);
  const [isDeleting, setIsDeleting] = useState(false);
  const at = moment || (isLive ? 0 : revision);
  const mayEdit = mayWrite && at === 0;
  return (
    <section class="detail" aria-label="Selection" {...SCROLLS}>
      <Path name={prefix} />
      {at > 0 && <BringBack target={{ key: prefix, isFolder: true, revision: at }} />}
      {mayEdit && !draft && !isDeleting && (
        <div class="buttons">
          <Button onClick={() => setDraft({ text: "", language: "Text", name: prefix })}>New key…</Button>
          {prefix && <Button onClick={() => setIsDeleting(true)}>Delete folder…</Button>}
        </div>
      )}
      {mayEdit && draft && <ValueEditor name={prefix} draft={draft} close={() => setDraft(undefined)} />}
      {isDeleting && (
        <Change
          edit={{ action: "deleteFolder", key: prefix }}
          verb="Delete these keys"
          onDone={() => {
            setIsDeleting(false);
            go({ folder: undefined });
          }}
          onBack={() => setIsDeleting(false)}
        />
      )}
      {(moment > 0 || withCluster) && (
        <>
          <h2>
            Difference between revision {count(at)} and {present}
          </h2>
          <Found
            key={withCluster}
            name="differences"
            request={{ prefix, revision: moment, withCluster }}
            none="Nothing differs."
          />
        </>
      )}
      {at > 0 && <h2>At revision {count(at)}</h2>}
      <Table prefix={prefix} base={prefix} moment={moment} />
    </section>
  );
}

/** Passes through a folder that has nothing but one other folder. Names are shown without `base`. */
function Table({ prefix, base, moment }: { prefix: string; base: string; moment: number }) {
  const { isLive } = useContext(Session);
  /** Where each page after the first begins. */
  const [starts, setStarts] = useState<readonly string[]>([]);
  const isNow = isLive && moment === 0;
  const loaded = useCall(
    "table",
    { prefix, revision: moment, from: starts.at(-1) },
    { under: isNow ? prefix : undefined },
  );
  const { rows = [], next } = loaded.answer ?? {};
  const ttlOf = useTtls(
    rows.map(({ stored }) => stored?.lease),
    isNow,
  );
  const [only] = rows.length === 1 && starts.length === 0 && !next ? rows : [];
  if (only && !only.stored) return <Table key={only.key} prefix={only.key} base={base} moment={moment} />;
  return (
    <>
      <Status of={loaded} />
      {loaded.answer && rows.length === 0 && <p class="faint">There are no keys here.</p>}
      {rows.length > 0 && (
        <table class="listing" aria-label="Folder" aria-busy={loaded.isStale}>
          <thead>
            <tr>
              {["Name", "Value", "Size", "Last change", "TTL"].map((title) => (
                <th>{title}</th>
              ))}
            </tr>
          </thead>
          <tbody>
            {rows.map(({ key, keys = 0, stored }) => (
              <tr key={key}>
                <td class="name" title={key}>
                  <a href={href(selecting(key, !stored))}>{nameText(key.slice(base.length)) || "(this key)"}</a>
                </td>
                <td class={stored?.summary === undefined ? "faint" : "name"}>
                  {stored ? (stored.summary ?? "•••••••• (masked)") : "folder"}
                </td>
                <td>{stored ? humanBytes(stored.bytes) : keysText(keys)}</td>
                <td title={stored && `revision ${count(stored.modRevision)}`}>
                  {stored && (timeText(stored.timeMs) || `revision ${count(stored.modRevision)}`)}
                </td>
                <td title={stored?.lease && `lease ${stored.lease}`}>{stored?.lease && ttlOf(stored.lease)}</td>
              </tr>
            ))}
          </tbody>
        </table>
      )}
      <div class="buttons">
        {starts.length > 0 && <Button onClick={() => setStarts(starts.slice(0, -1))}>Previous page</Button>}
        {next && (
          <Button isDisabled={loaded.isStale} onClick={() => setStarts([...starts, next])}>
            Next page
          </Button>
        )}
        {next && <span class="faint">This folder has more keys.</span>}
      </div>
    </>
  );
}
