import { render } from "preact";
import { useContext, useEffect, useState } from "preact/hooks";
import { type Address, current, revisionOf } from "./address.ts";
import { type Followed, follow, useCall } from "./calls.ts";
import { ClusterView } from "./cluster.tsx";
import { DeletionDetail, LossNotice } from "./deletions.tsx";
import { FolderDetail } from "./folder.tsx";
import { Header } from "./header.tsx";
import { KeyDetail } from "./key.tsx";
import { Session } from "./parts.tsx";
import { Timeline } from "./timeline.tsx";
import { Browser } from "./tree.tsx";
import { UndoBar } from "./undo.tsx";

function App() {
  const [address, setAddress] = useState(current);
  const [state, setState] = useState<Followed>({});
  const loaded = useCall("about", {}, { unless: () => true });
  const about = loaded.answer;
  useEffect(() => {
    addEventListener("hashchange", () => setAddress(current()));
    addEventListener("keydown", (event) => {
      // The editor is in a shadow tree.
      const [target] = event.composedPath() as HTMLElement[];
      if (event.key !== "/" || target?.isContentEditable || target?.matches("input")) return;
      event.preventDefault();
      document.querySelector<HTMLElement>(".browser [type=search]")?.focus();
    });
  }, []);
  const wantsCluster = about?.isLive === false && (address.compare ? address.compare === "1" : about.mayWrite);
  useEffect(() => {
    const stop = new AbortController();
    if (about) void follow(wantsCluster, setState, stop.signal);
    return () => stop.abort();
  }, [about, wantsCluster]);
  const { problem, answer: { revision = 0, cluster } = {} } = state;
  // Keys are read only after the first poll, so that no change falls between the two.
  if (!about || !(state.answer || problem))
    return loaded.problem ? <p role="alert">{loaded.problem}</p> : <p class="faint">Connecting…</p>;
  const withCluster = wantsCluster && cluster?.revision !== undefined;
  const present = about.isLive
    ? "now"
    : withCluster
      ? "the live cluster"
      : `the end of the ${about.kind === "file" ? "snapshot" : "backup"}`;
  // A folder above the prefix would lead out of it.
  const folder = address.folder?.startsWith(about.root) ? address.folder : about.root;
  document.title = `${address.key ?? (folder || "etcd")} · ${about.title}`;
  return (
    <Session.Provider value={{ ...about, revision, problem, withCluster, present }}>
      <Header address={address} state={state} wantsCluster={wantsCluster} />
      {address.view === "keys" && <LossNotice />}
      {address.view === "cluster" ? <ClusterView prefix={folder} /> : <KeysView address={address} folder={folder} />}
      {about.mayWrite && <UndoBar />}
    </Session.Provider>
  );
}

function KeysView({ address, folder }: { address: Address; folder: string }) {
  const { view, key } = address;
  const { root } = useContext(Session);
  const [moment, deletion] = view === "time" ? [revisionOf(address.rev), address.deletion] : [0, undefined];
  return (
    <main class="keys">
      {view === "time" && <Timeline address={address} />}
      <div class="split">
        <Browser address={address} moment={moment} />
        {deletion ? (
          <DeletionDetail key={`${deletion} ${address.part}`} id={deletion} address={address} />
        ) : key === undefined ? (
          <FolderDetail key={`${moment} ${folder}`} prefix={folder} moment={moment} />
        ) : !key.startsWith(root) ? (
          <section class="detail" aria-label="Selection">
            <p>This key is outside {root}, the prefix with which the page was started.</p>
          </section>
        ) : (
          <KeyDetail key={`${moment} ${key}`} name={key} moment={moment} format={address.format} />
        )}
      </div>
    </main>
  );
}

render(<App />, document.body);
