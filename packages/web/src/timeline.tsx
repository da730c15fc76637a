// The changes over time, and the choice of a revision.
import { useContext, useEffect } from "preact/hooks";
import { type Address, go, href, revisionOf, selecting } from "./address.ts";
import { Bars } from "./bars.tsx";
import { type Answer, call, useAction, useCall } from "./calls.ts";
import { Deletions } from "./deletions.tsx";
import { Button, clockText, count, keysText, nameText, Problem, Session, Status, timeText } from "./parts.tsx";
import { WholeHistory } from "./whole-history.tsx";

type View = Answer<"chart">;

/** Returns the offset of the browser's zone at a time, such as `+01:00`. */
function offsetAt(text: string): string {
  const minutes = -new Date(Date.parse(/^\d{4}-\d\d-\d\d/.exec(text) ? text : "") || Date.now()).getTimezoneOffset();
  return `${minutes < 0 ? "-" : "+"}${new Date(Math.abs(minutes) * 60_000).toISOString().slice(11, 16)}`;
}

export function Timeline({ address }: { address: Address }) {
  const { isLive } = useContext(Session);
  const moment = revisionOf(address.rev);
  const isWhole = address.whole !== undefined;
  const request = { from: revisionOf(address.from) || Number(isWhole), to: revisionOf(address.to), moment };
  const loaded = useCall("chart", request, { under: isLive ? "" : undefined, isScan: isWhole || !isLive });
  const view = loaded.answer;
  const cancel = isWhole ? () => go({ whole: undefined }) : loaded.cancel;
  return (
    <section class="timeline" aria-label="Timeline" aria-busy={loaded.isStale}>
      <div>
        <Status of={{ ...loaded, cancel }} />
        {view && <Bars view={view} moment={moment} kind="deletions" />}
        {/* Nearly every revision is one put, so puts by revision would be a flat wall. */}
        {view?.byTime && <Bars view={view} moment={moment} kind="puts" />}
        {view && <Controls view={view} address={address} moment={moment} />}
      </div>
      {view && <Deletions address={address} oldest={view.oldest} />}
      {view && (
        <Steps title={moment ? `Changes after revision ${count(moment)}` : "Latest changes"} steps={view.steps} />
      )}
    </section>
  );
}

function Controls({ view, address, moment }: { view: View; address: Address; moment: number }) {
  const { isLive } = useContext(Session);
  const { from, to, oldest, timedAfter } = view;
  const { problem, run, clear } = useAction();
  useEffect(clear, [address.rev]);
  const choose = (rev: string): void => go({ rev: rev || undefined, deletion: undefined });
  const submit = (event: Event & { currentTarget: HTMLFormElement }): void => {
    event.preventDefault();
    const text = String(new FormData(event.currentTarget).get("at")).trim();
    run(async () => {
      if (/^[\d,]*$|^now$/.test(text)) choose(text.replace(/\D/g, ""));
      else choose(String(await call("revisionAt", { text, offset: offsetAt(text) })));
    });
  };
  const isZoomed = (address.from ?? address.to) !== undefined;
  return (
    <div class="controls">
      <input
        type="range"
        aria-label="Revision"
        min={from}
        max={to}
        ref={(input) => {
          if (input && input !== document.activeElement) input.value = String(moment || to);
        }}
        onChange={({ currentTarget }) => choose(currentTarget.value)}
      />
      <form onSubmit={submit} key={address.rev}>
        <label>
          Revision or time <input name="at" placeholder="14:03, or 10m ago" defaultValue={address.rev ?? ""} />
        </label>
      </form>
      <span class="faint">{timeText(view.momentMs)}</span>
      {moment > 0 && <a href={href({ rev: undefined, deletion: undefined })}>{isLive ? "Now" : "End"}</a>}
      {timedAfter !== undefined && (
        <Button kind="link" onClick={() => go({ from: String(timedAfter) })}>
          By time
        </Button>
      )}
      {isZoomed && <a href={href({ from: undefined, to: undefined })}>Zoom out</a>}
      {view.hasEarlier && !isZoomed && <WholeHistory title="Earlier…" start={() => go({ whole: "1" })} />}
      {!view.hasEarlier && oldest > 1 && (
        <span class="faint">
          {isLive ? "Compacted before" : "Starts at"} revision {count(oldest)}
        </span>
      )}
      <Problem text={problem} />
    </div>
  );
}

/** Each change leads to the revision just before it. */
function Steps({ title, steps }: { title: string; steps: View["steps"] }) {
  return (
    <section class="steps" aria-label={title}>
      <h2>{title}</h2>
      {steps.length === 0 && <p class="faint">None.</p>}
      {steps.map(({ revision, timeMs, puts, deletions, place, isFolder }) => (
        <a href={href({ rev: String(revision - 1), ...selecting(place, isFolder) })} title={place}>
          {deletions > 0 && <span class="deleted">{keysText(deletions)} deleted </span>}
          {puts > 0 && <span>{keysText(puts)} put </span>}
          <span class="faint">
            at {count(revision)}
            {timeMs && `, ${clockText(timeMs)}`}
          </span>
          <span class="name">{nameText(place) || "(several folders)"}</span>
        </a>
      ))}
    </section>
  );
}
