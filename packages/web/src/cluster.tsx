// Members, rates, findings and space.
import { humanBytes } from "@etcd-ts/formats/go/strconv";
import { useContext, useMemo, useRef, useState } from "preact/hooks";
import type uPlot from "uplot";
import { formatMs } from "@etcd-ts/etcdctl/page-api";
import { type Answer, type Called, useCall } from "./calls.ts";
import { Button, clockText, count, SCROLLS, Session, Status } from "./parts.tsx";
import { colour, Plot } from "./plot.tsx";
import { Treemap } from "./treemap.tsx";

type Report = Answer<"members">;

const REFRESH_MS = 2_000;
/** Ten minutes. */
const SAMPLES_MAX = 300;
const COLOURS = 6;

export function ClusterView({ prefix }: { prefix: string }) {
  const { isLive, title } = useContext(Session);
  return (
    <main class="cluster" {...SCROLLS}>
      <h1 class="prose">{isLive ? `Cluster ${title}` : title}</h1>
      {isLive ? <Health /> : <p class="faint">A snapshot or backup has no running members.</p>}
      <Treemap key={prefix} prefix={prefix} />
    </main>
  );
}

/** Checks again whenever a member or an alarm comes or goes, so that the findings never contradict the table. */
function Health() {
  const [round, setRound] = useState(0);
  const loaded = useCall("members", {}, { everyMs: REFRESH_MS });
  const { members = [], alarms = [], leader } = loaded.answer ?? {};
  const answering = members.map(({ id, outage }) => [id, !outage]);
  const state = JSON.stringify([round, !loaded.problem, !leader, answering, alarms]);
  return (
    <>
      <Members loaded={loaded} />
      <h2>
        Findings of doctor <Button onClick={() => setRound(round + 1)}>Check again</Button>
      </h2>
      {!loaded.isStale && <Findings key={state} />}
    </>
  );
}

const duration = (seconds: number | undefined): string => (seconds === undefined ? "–" : formatMs(seconds * 1000));

function Members({ loaded }: { loaded: Called<Report> }) {
  const report = loaded.answer;
  if (!report) return <Status of={loaded} />;
  const { leader, quorumProblem, alarms, members, leases } = report;
  const isKnown = members.some(({ outage }) => !outage);
  return (
    <>
      <h2>Members</h2>
      <Status of={loaded} />
      {isKnown && !leader && <p role="alert">There is no leader{quorumProblem && `: ${quorumProblem}`}.</p>}
      {alarms.map((alarm) => (
        <p role="alert">Alarm {alarm}.</p>
      ))}
      <div class="wide" {...SCROLLS}>
        <table>
          <thead>
            <tr>
              {["Member", "Role", "Database and quota", "Lag", "Read", "Sync, 99%", "Watchers"].map((title) => (
                <th>{title}</th>
              ))}
            </tr>
          </thead>
          <tbody>
            {members.map(({ id, name, isLeader, isLearner, outage, dbSize = 0, quotaBytes, ...member }) => (
              <tr>
                <th title={id}>{name}</th>
                <td>{isLeader ? <b>leader</b> : isLearner ? "learner" : outage ? "voter" : "follower"}</td>
                {outage ? (
                  <td colSpan={5} class="deleted">
                    {outage.isRefused
                      ? "Does not tell this user its status"
                      : outage.isUnchecked
                        ? "Not checked"
                        : "Does not answer"}
                    : {outage.problem}
                  </td>
                ) : (
                  <>
                    <td>
                      {quotaBytes ? (
                        <meter max={quotaBytes} high={0.8 * quotaBytes} optimum={0} value={dbSize} />
                      ) : null}{" "}
                      {humanBytes(dbSize)}
                      {quotaBytes ? ` of ${humanBytes(quotaBytes)}` : ""}{" "}
                      <span class="faint">({humanBytes(member.dbSizeInUse ?? 0)} in use)</span>
                    </td>
                    <td>{member.lag}</td>
                    <td>{duration(member.readSeconds)}</td>
                    <td>{duration(member.fsync?.seconds)}</td>
                    <td>{member.watchers ?? "–"}</td>
                  </>
                )}
              </tr>
            ))}
          </tbody>
        </table>
      </div>
      {isKnown && (
        <p class="faint">
          {alarms.length === 0 && "No alarms. "}
          {leases !== undefined && `Leases: ${count(leases)}.`}
        </p>
      )}
      {isKnown && <Rates report={report} />}
    </>
  );
}

function Rates({ report }: { report: Report }) {
  const kept = useRef<readonly Report[]>([]);
  const reports = useMemo(() => [...kept.current, report].slice(-SAMPLES_MAX), [report]);
  kept.current = reports;
  const revisions = (now: Report, before: Report | undefined) =>
    before?.revision && now.revision >= before.revision
      ? (1000 * (now.revision - before.revision)) / (now.atMs - before.atMs)
      : undefined;
  const byMember = (pick: (member: Report["members"][number]) => number | undefined) =>
    report.members.map(({ id, name }) => ({
      name,
      values: reports.map(({ members }) => members.filter((each) => each.id === id).map(pick)[0]),
    }));
  const plots = {
    "Revisions per second": [{ name: "cluster", values: reports.map((each, i) => revisions(each, reports[i - 1])) }],
    "Requests per second": byMember(({ requestsPerSecond }) => requestsPerSecond),
    "Time of a read, in ms": byMember(({ readSeconds }) => readSeconds && 1000 * readSeconds),
  };
  const times = reports.map(({ atMs }) => atMs / 1000);
  return (
    <div class="rates">
      {Object.entries(plots).map(([title, lines]) => {
        const series = lines.map(
          ({ name }, i): uPlot.Series => ({
            label: name,
            width: 2,
            stroke: colour(`tone${i % COLOURS}`),
            points: { show: false },
          }),
        );
        const options: Omit<uPlot.Options, "width"> = {
          height: 140,
          series: [{ label: "", value: "{HH}:{mm}:{ss}" }, ...series],
          scales: {
            x: { range: (_plot, min, max) => [Math.min(min, max - 60), max] },
            y: { range: (_plot, _min, max) => [0, Math.max(1.1 * (max ?? 0), 1)] },
          },
          axes: [{ size: 30, space: 80, values: "{HH}:{mm}:{ss}" }],
          cursor: { y: false, drag: { x: false } },
        };
        return (
          <div key={title + lines.map(({ name }) => name).join()}>
            <h2>{title}</h2>
            <Plot
              label={title}
              data={[times, ...lines.map(({ values }) => values.map((value) => value ?? null))]}
              options={options}
            />
          </div>
        );
      })}
    </div>
  );
}

function Findings() {
  const loaded = useCall("doctor", {}, { isScan: true });
  if (!loaded.answer) return <Status of={loaded} />;
  const { isHealthy, verdict, findings, notChecked } = loaded.answer;
  return (
    <section aria-label="Findings">
      <p class={isHealthy ? "added" : "deleted"}>
        Checked at {clockText(loaded.atMs)}: {verdict}
      </p>
      {findings.map(({ severity, step, member, text, next, command = next, nextOn }) => (
        <div class="card">
          <b class={severity === "problem" ? "deleted" : "changed"}>{member ? `${member}, ${step}` : step}:</b> {text}
          {nextOn && <p class="faint">Run on {nextOn}:</p>}
          <pre class="command">{command}</pre>
        </div>
      ))}
      {notChecked.map((text) => (
        <p class="faint">Not checked: {text}</p>
      ))}
    </section>
  );
}
