// Says what the page shows, how current that is, and where it may write.
import { useContext } from "preact/hooks";
import { type Address, href } from "./address.ts";
import type { Followed } from "./calls.ts";
import { clockText, count, Session, timeText } from "./parts.tsx";

const VIEWS = { keys: "Keys", time: "Time", cluster: "Cluster" };
const KINDS = { cluster: "Live cluster", file: "Snapshot", repository: "Backup" };

export function Header({ address, state, wantsCluster }: { address: Address; state: Followed; wantsCluster: boolean }) {
  const { kind, title, cluster, root, mayWrite, isLive, untilMs, revision, notices, withCluster } = useContext(Session);
  const { problem, atMs, answer: { limits, cluster: live } = {} } = state;
  const age = atMs ? `Nothing has been updated since ${clockText(atMs)}.` : "";
  const copy =
    isLive && problem?.includes("quorum is lost") ? " Keys are read from one member, and may be out of date." : "";
  return (
    <header>
      <div class="bar">
        <nav aria-label="Views" class="tabs">
          {Object.entries(VIEWS).map(([name, text]) => (
            <a href={href({ view: name })} aria-current={name === address.view && "page"}>
              {text}
            </a>
          ))}
        </nav>
        <span class={`badge ${problem ? "deleted" : isLive ? "added" : "changed"}`}>
          {problem && isLive ? "Cluster, not updated" : KINDS[kind]}
        </span>
        <strong title={title}>{title}</strong>
        {revision > 0 && (
          <span class="faint">
            {isLive ? "revision" : "ends at revision"} {count(revision)}
            {untilMs !== undefined && `, ${timeText(untilMs)}`}
          </span>
        )}
        <span class={mayWrite ? "badge changed" : "badge faint"}>
          {mayWrite
            ? `May write to ${isLive ? "this cluster" : `the cluster ${cluster}`}${root && `, under ${root}`}`
            : "Read-only"}
        </span>
      </div>
      {problem && (
        <p role="alert">
          {problem} {age}
          {copy}
        </p>
      )}
      {!isLive && (
        <p class="notice">
          {withCluster
            ? `Marks such as "deleted" compare with the live cluster ${cluster}, at revision ${count(live?.revision ?? 0)}. `
            : "This is not the live cluster, and nothing is compared with it. "}
          {wantsCluster && !withCluster && `${cluster}: ${live?.problem ?? "no answer yet"}. `}
          {withCluster && live?.isOther && "That cluster has another ID than the one in this backup. "}
          <a href={href({ compare: wantsCluster ? "0" : "1" })}>
            {wantsCluster ? "Stop comparing" : `Compare with ${cluster}`}
          </a>
        </p>
      )}
      {notices.map((notice) => (
        <p class="notice warning">{notice}</p>
      ))}
      {limits && <p class="notice">{limits}</p>}
    </header>
  );
}
