// Shows the command line of `revert` and its preview, and runs it if the page may write.
import { useContext, useEffect, useState } from "preact/hooks";
import { type Answer, call, type Loaded, type Request, renewAll, useCall } from "./calls.ts";
import { Button, clockText, Problem, Session, Status } from "./parts.tsx";
import { PlanTable, VerdictTable } from "./run-tables.tsx";

interface Props {
  readonly target:
    | {
        readonly deletion: string;
        readonly part: number;
        readonly only?: readonly string[];
        readonly except?: readonly string[];
      }
    | { readonly key: string; readonly isFolder: boolean; readonly revision: number };
  /** The search that has listed the deletion. */
  readonly search?: Request<"deletions">;
  /** The key may exist now, with another value. */
  readonly replaces?: boolean;
}

export function BringBack({ target, search, replaces = false }: Props) {
  const [choice, setChoice] = useState<{ keepsExisting: boolean; detaches: boolean }>();
  if (!choice) {
    return (
      <Button kind="primary" onClick={() => setChoice({ keepsExisting: !replaces, detaches: false })}>
        Bring back…
      </Button>
    );
  }
  const { keepsExisting, detaches } = choice;
  return (
    <section class="card" aria-label="Bring back">
      {"key" in target && (
        <label>
          <input
            type="checkbox"
            checked={keepsExisting}
            onChange={() => setChoice({ detaches, keepsExisting: !keepsExisting })}
          />
          Only missing keys; leave the others as they are now
        </label>
      )}
      <Preview
        key={JSON.stringify([choice, target])}
        request={{ ...target, ...choice, search }}
        toggleDetach={() => setChoice({ keepsExisting, detaches: !detaches })}
        close={() => setChoice(undefined)}
      />
    </section>
  );
}

function Preview({
  request,
  toggleDetach,
  close,
}: {
  request: Request<"command">;
  toggleDetach: () => void;
  close: () => void;
}) {
  const { mayWrite, cluster } = useContext(Session);
  const command = useCall("command", request, { isScan: true });
  const preview = useCall("preview", request, { isScan: true });
  const [result, setResult] = useState<Loaded<Answer<"revert">>>();
  const apply = async (): Promise<void> => {
    setResult({});
    await call("revert", { ...request, previewRevision: preview.answer?.revision ?? 0 }).then(
      (answer) => setResult({ answer }),
      (error: Error) => setResult({ problem: error.message }),
    );
    renewAll();
    dispatchEvent(new Event("restored"));
  };
  useEffect(() => {
    if (!result) return;
    addEventListener("undone", close);
    return () => removeEventListener("undone", close);
  });
  const shown = result ?? preview;
  const { notes = [], problem, verdict } = shown.answer ?? {};
  const { plan, warning, hasEndedLeases } = preview.answer ?? {};
  return (
    <>
      {command.answer && <pre class="command">{command.answer}</pre>}
      {command.problem && command.problem !== preview.problem && <p class="faint">{command.problem}</p>}
      <Status of={shown} />
      {result?.answer?.done && (
        <div role="status">
          <h2>{result.answer.done}</h2>
        </div>
      )}
      <Problem text={problem} />
      {!result && problem && "deletion" in request && (
        <p>To bring back the rest, clear the boxes of the keys that are refused.</p>
      )}
      {verdict && verdict.rows.length > 0 && <VerdictTable isExpected={!result} verdict={verdict} />}
      {!result && warning && <p class="changed">Afterwards, {warning}</p>}
      {notes.map((note) => (
        <p class="output faint">{result ? note : note.replace(/^Restoring /, "This would restore ")}</p>
      ))}
      {result?.answer?.undo && <p class="output faint">{result.answer.undo}</p>}
      {(request.detaches || hasEndedLeases) && (
        <p>
          <label>
            <input type="checkbox" checked={request.detaches} onChange={toggleDetach} />
            Also write the keys whose lease has ended. Without a lease, they will never expire.
          </label>
        </p>
      )}
      <div class="buttons">
        {mayWrite && !result && plan && plan.put + plan.deleted > 0 && (
          <Button kind="primary" onClick={apply}>
            Make these changes
          </Button>
        )}
        {/* It takes the place of the other button, between the clicks of a double click. */}
        <Button onClick={close} ignoresRepeat>
          Close
        </Button>
        <span class="faint">
          {!result && preview.answer && `Preview for ${cluster}, as of ${clockText(preview.atMs)}. `}
          {!mayWrite && "This page is read-only: run the command, or start etcdctl ui with --write."}
        </span>
      </div>
      {!result && plan && <PlanTable plan={plan} />}
    </>
  );
}
