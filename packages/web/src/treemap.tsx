// The space that prefixes take up, as `space` reports it.
import { humanBytes } from "@etcd-ts/formats/go/strconv";
import { hierarchy, treemap } from "d3-hierarchy";
import { useContext, useEffect, useRef, useState } from "preact/hooks";
import { href, selecting } from "./address.ts";
import { type Answer, useCall } from "./calls.ts";
import { Button, clockText, keysText, nameText, Session, Status } from "./parts.tsx";

type Folder = Answer<"space">[number] & { readonly children: Folder[] };

const HEIGHT = 420;
const LABEL_HEIGHT = 20;
const COLOURS = 6;

function tilesOf(list: Answer<"space">, width: number) {
  const path: Folder[] = [];
  for (const each of list) {
    path[each.level] = { ...each, children: [] };
    path[each.level - 1]?.children.push(path[each.level]!);
  }
  const own = ({ bytes, children }: Folder): number => children.reduce((rest, child) => rest - child.bytes, bytes);
  const layout = treemap<Folder>().size([width, HEIGHT]).padding(3).paddingTop(LABEL_HEIGHT).round(true);
  return layout(hierarchy(path[0]!).sum(own)).descendants();
}

/** The folder whose tile was clicked last. */
let measured: string | undefined;

export function Treemap({ prefix }: { prefix: string }) {
  const { root, isLive } = useContext(Session);
  // A click on a tile is a request too. Coming back to this view is none.
  const [isWanted, setIsWanted] = useState(measured === prefix);
  measured = undefined;
  return (
    <section aria-label="Space">
      <h2>
        Space of keys and current values{" "}
        {prefix !== root && (
          <>
            <a href={href({ folder: undefined })}>All keys</a> <a href={href({ view: "keys" })}>Browse this folder</a>
          </>
        )}
      </h2>
      {isWanted ? (
        <Usage prefix={prefix} />
      ) : (
        <div class="buttons">
          <Button onClick={() => setIsWanted(true)}>Measure</Button>
          <span class="faint">
            This reads every value{prefix && ` under ${prefix}`}.{isLive && " It pauses while other clients write."}
          </span>
        </div>
      )}
    </section>
  );
}

function Usage({ prefix }: { prefix: string }) {
  const loaded = useCall("usage", { prefix }, { isScan: true });
  const box = useRef<HTMLDivElement>(null);
  const [width, setWidth] = useState(0);
  useEffect(() => {
    const sizes = new ResizeObserver(() => setWidth(box.current?.clientWidth ?? 0));
    sizes.observe(box.current!);
    return () => sizes.disconnect();
  }, []);
  const tiles = loaded.answer ? tilesOf(loaded.answer.prefixes, width) : [];
  const fork =
    tiles.find(({ value = 0, children = [] }) => children.every((child) => (child.value ?? 0) < 0.9 * value))?.depth ??
    0;
  return (
    <>
      <Status of={loaded} />
      {loaded.answer && (
        <p class="faint">
          Measured at {clockText(loaded.atMs)}.{" "}
          <Button kind="link" onClick={loaded.reload}>
            Measure again
          </Button>
        </p>
      )}
      <div class="treemap" ref={box} style={{ height: `${loaded.answer ? HEIGHT : 0}px` }}>
        {tiles.map((tile) => {
          const { data, parent, x0, x1, y0, y1 } = tile;
          if (x1 - x0 < 4 || y1 - y0 < 4) return null;
          const name = data.prefix.slice(parent?.data.prefix.length ?? 0) || "All keys";
          // Each branch of the first fork has one colour, which is stronger at deeper levels.
          const below = tile
            .ancestors()
            .reverse()
            .slice(fork + 1);
          const tone = below[0] ? `tone${tiles.indexOf(below[0]) % COLOURS}` : "line";
          return (
            <a
              href={href(selecting(data.prefix, true))}
              onClick={() => {
                measured = data.prefix;
              }}
              title={`${data.prefix} ${humanBytes(data.bytes)}, ${keysText(data.keys)}`}
              style={{
                left: `${x0}px`,
                top: `${y0}px`,
                width: `${x1 - x0}px`,
                height: `${y1 - y0}px`,
                "--tone": `var(--${tone})`,
                "--strength": `${Math.min(18 + 12 * below.length, 48)}%`,
              }}
            >
              {x1 - x0 > 40 && y1 - y0 >= LABEL_HEIGHT && (
                <span>
                  <b>{name}</b> {humanBytes(data.bytes)}
                </span>
              )}
            </a>
          );
        })}
      </div>
      {loaded.answer && <h2>Largest keys</h2>}
      {loaded.answer?.largest.map(({ key, bytes }) => (
        <a class="row flat" href={href({ view: "keys", ...selecting(key, false) })}>
          <span class="name">{nameText(key)}</span>
          <span class="count">{humanBytes(bytes)}</span>
        </a>
      ))}
    </>
  );
}
