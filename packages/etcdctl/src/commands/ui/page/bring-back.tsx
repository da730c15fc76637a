// Shows the command line of `revert` and its preview, and runs it if the page may write.
import { useContext, useState } from "preact/hooks";
import { type Answer, call, type Loaded, type Request, useCall } from "./calls.ts";
import { Lines, Session, Status } from "./parts.tsx";

interface Props {
  readonly name: string;
  readonly revision: number;
  readonly isFolder?: boolean;
  /** The key exists now, with another value. */
  readonly replaces?: boolean;
}

export function BringBack({ name, revision, isFolder = false, replaces = false }: Props) {
  const [keepsExisting, setKeepsExisting] = useState<boolean>();
  if (keepsExisting === undefined) {
    return (
      <button type="button" class="primary" onClick={() => setKeepsExisting(!replaces)}>
        Bring back…
      </button>
    );
  }
  return (
    <section class="card" aria-label="Bring back">
      <label>
        <input type="checkbox" checked={keepsExisting} onChange={() => setKeepsExisting(!keepsExisting)} />
        Only missing keys; leave the others as they are now
      </label>
      <Preview
        key={keepsExisting}
        request={{ key: name, isFolder, revision, keepsExisting }}
        close={() => setKeepsExisting(undefined)}
      />
    </section>
  );
}

function Preview({ request, close }: { request: Request<"command">; close: () => void }) {
  const { mayWrite } = useContext(Session);
  const command = useCall("command", request);
  const preview = useCall("preview", request);
  const [result, setResult] = useState<Loaded<Answer<"revert">>>();
  const apply = (): Promise<void> => {
    setResult({});
    return call("revert", { ...request, previewRevision: preview.answer!.revision }).then(
      (answer) => setResult({ answer }),
      (error: Error) => setResult({ problem: error.message }),
    );
  };
  const shown = result ?? preview;
  const { out = "", err = "", isDone = false } = shown.answer ?? {};
  return (
    <>
      {command.answer && <pre class="command">{command.answer}</pre>}
      <Status of={command.problem ? command : shown} />
      {out && <Lines lines={out.trimEnd().split("\n")} />}
      {err && (
        <p class="output" role={isDone ? "status" : "alert"}>
          {err}
        </p>
      )}
      {!mayWrite && <p class="faint">This page is read-only: run the command, or start etcdctl ui with --write.</p>}
      {mayWrite && !result && isDone && out && (
        <button type="button" class="primary" onClick={apply}>
          Make these changes
        </button>
      )}{" "}
      <button type="button" onClick={close}>
        Close
      </button>
    </>
  );
}
