import { render } from "preact";
import { useEffect, useState } from "preact/hooks";
import { current, href, revisionOf } from "./address.ts";
import { type Answer, follow, type Loaded, useCall } from "./calls.ts";
import { ClusterView } from "./cluster.tsx";
import { FolderDetail, KeyDetail } from "./detail.tsx";
import { count, Session } from "./parts.tsx";
import { Timeline } from "./timeline.tsx";
import { Browser } from "./tree.tsx";

const VIEWS = { keys: "Keys", time: "Time", cluster: "Cluster" };

function App() {
  const [address, setAddress] = useState(current);
  const [state, setState] = useState<Loaded<Answer<"poll">>>({});
  const about = useCall("about", {}, { under: "", unless: () => true }).answer;
  useEffect(() => {
    addEventListener("hashchange", () => setAddress(current()));
    addEventListener("keydown", (event) => {
      if (event.key !== "/" || (event.target as Element).matches("input, textarea")) return;
      event.preventDefault();
      document.querySelector<HTMLElement>("[type=search]")?.focus();
    });
    void follow(setState);
  }, []);
  const { problem, answer: { revision = 0, limits } = {} } = state;
  const alert = problem && <p role="alert">{problem}</p>;
  // Keys are read only after the first poll, so that no change falls between the two.
  if (!about || !(state.answer || problem)) return alert || <p class="faint">Connecting…</p>;
  const { view, key, folder = about.root } = address;
  const moment = view === "time" ? revisionOf(address.rev) : 0;
  document.title = `${key ?? (folder || "etcd")} · ${about.title}`;
  return (
    <Session.Provider value={{ ...about, revision, problem }}>
      <header>
        <nav>
          {Object.entries(VIEWS).map(([name, title]) => (
            <a href={href({ view: name })} aria-current={name === view && "page"}>
              {title}
            </a>
          ))}
        </nav>
        <strong>{about.title}</strong>
        <span class="faint">
          {revision > 0 && `revision ${count(revision)} · `}
          {about.mayWrite ? "may write" : "read-only"}
        </span>
      </header>
      {alert}
      {limits && <p class="notice">{limits}</p>}
      {view === "cluster" ? (
        <ClusterView prefix={folder} />
      ) : (
        <>
          {view === "time" && <Timeline address={address} />}
          <main class="split">
            <Browser address={address} moment={moment} />
            {key === undefined ? (
              <FolderDetail key={folder} prefix={folder} moment={moment} />
            ) : (
              <KeyDetail key={key} name={key} moment={moment} format={address.format} />
            )}
          </main>
        </>
      )}
    </Session.Provider>
  );
}

render(<App />, document.body);
