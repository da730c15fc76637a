// The tree of keys, which reads a folder when it is opened and one page at a time; and the search.
import { useContext, useEffect, useRef, useState } from "preact/hooks";
import { type Address, go, href, selecting } from "./address.ts";
import { useCall } from "./calls.ts";
import { Found } from "./found.tsx";
import { count, Fate, nameText, Session, Status } from "./parts.tsx";

interface Shown {
  readonly address: Address;
  /** 0 is now. */
  readonly moment: number;
}

export function Browser({ address, moment }: Shown) {
  const { root } = useContext(Session);
  const { find = "", values, regex } = address;
  const search = (event: Event & { currentTarget: HTMLFormElement }): void => {
    event.preventDefault();
    const form = new FormData(event.currentTarget);
    const ticked = (name: string) => (form.has(name) ? "1" : undefined);
    go({ find: String(form.get("find")) || undefined, values: ticked("values"), regex: ticked("regex") });
  };
  const option = (name: "values" | "regex", title: string) => (
    <label title={title}>
      <input
        type="checkbox"
        name={name}
        defaultChecked={address[name] !== undefined}
        onChange={({ currentTarget }) => currentTarget.form?.requestSubmit()}
      />
      {name}
    </label>
  );
  const inValues = values !== undefined;
  const isRegex = regex !== undefined;
  const request = { prefix: root, revision: moment, text: find, inValues, isRegex, ignoresCase: true };
  return (
    <section class="browser" aria-label="Keys">
      <form onSubmit={search} key={`${find} ${values} ${regex}`}>
        <input
          type="search"
          name="find"
          aria-label="Search"
          placeholder="Search: web, or /a/*.json"
          defaultValue={find}
          onInput={({ currentTarget }) => currentTarget.value === "" && go({ find: undefined })}
        />
        {option("values", "Searches keys and values for this text")}
        {inValues && option("regex", "Takes the text as a regular expression")}
      </form>
      {find ? (
        <div class="list">
          <Found
            key={JSON.stringify(request)}
            name="search"
            request={request}
            none={
              !values && /[*?]/.test(find)
                ? "No key matches. A glob must match the whole key; begin and end it with * for a part."
                : "No key matches."
            }
            selected={address.key}
          />
          {!values && (
            <p>
              <a href={href({ view: "time", lost: find, find: undefined })}>Search deleted keys</a>
            </p>
          )}
        </div>
      ) : (
        <Tree address={address} moment={moment} />
      )}
    </section>
  );
}

/** A list of links with levels, and not an ARIA tree, which may not hold the notes and buttons between its rows. */
function Tree({ address, moment }: Shown) {
  const { root } = useContext(Session);
  return (
    <nav class="list" aria-label="Tree" onKeyDown={moveFocus}>
      <Level prefix={root} depth={0} address={address} moment={moment} />
    </nav>
  );
}

function moveFocus(event: KeyboardEvent & { currentTarget: HTMLElement }): void {
  const rows = [...event.currentTarget.querySelectorAll<HTMLElement>(".row")];
  const row = event.target as HTMLElement;
  const at = rows.indexOf(row);
  const parent = rows.slice(0, at).findLast((each) => Number(each.dataset["depth"]) < Number(row.dataset["depth"]));
  const steps: Record<string, HTMLElement | undefined> = {
    ArrowDown: rows[at + 1],
    ArrowUp: rows[at - 1],
    ArrowRight: rows[at + 1],
    ArrowLeft: parent,
    Home: rows[0],
    End: rows.at(-1),
  };
  if (!(event.key in steps) || event.altKey || event.metaKey) return;
  event.preventDefault();
  if (event.key === { true: "ArrowLeft", false: "ArrowRight" }[row.ariaExpanded ?? ""]) row.click();
  else steps[event.key]?.focus();
}

function Level({ prefix, from, depth, ...shown }: Shown & { prefix: string; from?: string; depth: number }) {
  const { separator, withCluster } = useContext(Session);
  const loaded = useCall("level", { prefix, revision: shown.moment, from, withCluster }, { under: prefix });
  const [hasMore, setHasMore] = useState(false);
  const { entries = [], next } = loaded.answer ?? {};
  const style = { "--depth": depth };
  // A selection beyond this page gets a page of its own, so that those in between need not be read.
  const selected = shown.address.key ?? shown.address.folder ?? "";
  const end = selected.indexOf(separator, prefix.length);
  const entry = end < 0 ? selected : selected.slice(0, end + separator.length);
  const jump = useRef<string>(undefined);
  if (next && entry.startsWith(prefix) && entry >= next && entry !== from && entry <= (jump.current ?? entry))
    jump.current = entry;
  return (
    <>
      <Status of={depth === 0 ? loaded : { ...loaded, isOutdated: false }} />
      {loaded.answer && entries.length === 0 && depth === 0 && <p class="faint">There are no keys.</p>}
      {entries.map((entry) => (
        <Row {...shown} key={entry.key} entry={entry} prefix={prefix} depth={depth} isOnly={entries.length === 1} />
      ))}
      {next && hasMore && <Level {...shown} prefix={prefix} from={next} depth={depth} />}
      {next && !hasMore && (
        <button type="button" class="row more" style={style} onClick={() => setHasMore(true)}>
          Show more
        </button>
      )}
      {next && !hasMore && jump.current && jump.current >= next && (
        <Level {...shown} key={jump.current} prefix={prefix} from={jump.current} depth={depth} />
      )}
    </>
  );
}

interface RowProps extends Shown {
  readonly entry: { key: string; counts: number[] | undefined; fate: string | undefined };
  readonly prefix: string;
  readonly depth: number;
  readonly isOnly: boolean;
}

function Row({ entry: { key, counts, fate }, prefix, depth, isOnly, ...shown }: RowProps) {
  const { address } = shown;
  const selected = address.key ?? address.folder;
  const isSelected = key === (counts ? address.folder : address.key);
  const isWanted = counts !== undefined && (isOnly || (selected?.startsWith(key) ?? false));
  // A folder opens when something in it is selected, and stays as it is until it is clicked.
  const [state, setState] = useState({ isOpen: isWanted, selected });
  if (state.selected !== selected) Object.assign(state, { isOpen: state.isOpen || (isWanted && !isOnly), selected });
  const link = useRef<HTMLAnchorElement>(null);
  useEffect(() => {
    // Unlike scrollIntoView(), this leaves a narrow window where it is.
    const [row, tree] = [link.current!, link.current!.parentElement!];
    const top = row.offsetTop - tree.scrollTop;
    if (isSelected && (top < 0 || top > tree.clientHeight - row.clientHeight))
      tree.scrollTop += top - tree.clientHeight / 4;
  }, [isSelected]);
  const [then = 0, now = then] = counts ?? [];
  return (
    <>
      <a
        class={`row ${fate ?? ""}`}
        ref={link}
        style={{ "--depth": depth }}
        href={href(selecting(key, counts !== undefined))}
        tabIndex={isSelected || depth === 0 ? 0 : -1}
        data-depth={depth}
        aria-current={isSelected}
        aria-expanded={counts && state.isOpen}
        title={key}
        onClick={(event) => {
          if (!counts || event.ctrlKey || event.metaKey) return;
          event.preventDefault();
          go(selecting(key, true));
          setState({ isOpen: !state.isOpen, selected: key });
        }}
      >
        <span class="name">{nameText(key.slice(prefix.length)) || "(this key)"}</span>
        <Fate fate={fate} />
        {counts && (
          <span class={now < then && !fate ? "count deleted" : "count"}>
            {then === now || fate ? count(then || now) : `${count(then)} → ${count(now)}`}
          </span>
        )}
      </a>
      {counts && state.isOpen && <Level {...shown} prefix={key} depth={depth + 1} />}
    </>
  );
}
