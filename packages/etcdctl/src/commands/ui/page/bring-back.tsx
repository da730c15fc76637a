// Shows the command line of `revert` and its preview, and runs it if the page may write.
import { useContext, useState } from "preact/hooks";
import { type Answer, call, type Loaded, type Request, renewAll, useCall } from "./calls.ts";
import { Button, clockText, Lines, Session, Status } from "./parts.tsx";

interface Props {
  readonly target:
    | { readonly deletion: number; readonly part: number }
    | { readonly key: string; readonly isFolder: boolean; readonly revision: number };
  /** The key exists now, with another value. */
  readonly replaces?: boolean;
}

export function BringBack({ target, replaces = false }: Props) {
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
        key={JSON.stringify(choice)}
        request={{ ...target, ...choice }}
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
    await call("revert", { ...request, previewRevision: preview.answer!.revision }).then(
      (answer) => setResult({ answer }),
      (error: Error) => setResult({ problem: error.message }),
    );
    renewAll();
    dispatchEvent(new Event("restored"));
  };
  const shown = result ?? preview;
  const { out = "", err = "", isDone = false, changed = 0 } = shown.answer ?? {};
  return (
    <>
      {command.answer && <pre class="command">{command.answer}</pre>}
      {command.problem && command.problem !== preview.problem && <p class="faint">{command.problem}</p>}
      <Status of={shown} />
      {out && <Lines lines={out.trimEnd().split("\n")} />}
      {err && (
        <p class="output" role={isDone ? "status" : "alert"}>
          {err}
        </p>
      )}
      {(request.detaches || err.includes("Expired or revoked leases")) && (
        <p>
          <label>
            <input type="checkbox" checked={request.detaches} onChange={toggleDetach} />
            Also write the keys whose lease has ended. Without a lease, they will never expire.
          </label>
        </p>
      )}
      <div class="buttons">
        {mayWrite && !result && isDone && changed > 0 && (
          <Button kind="primary" onClick={apply}>
            Make these changes
          </Button>
        )}
        <Button onClick={close}>Close</Button>
        <span class="faint">
          {!result && preview.answer && `Preview for ${cluster}, as of ${clockText(preview.atMs)}. `}
          {!mayWrite && "This page is read-only: run the command, or start etcdctl ui with --write."}
        </span>
      </div>
    </>
  );
}
