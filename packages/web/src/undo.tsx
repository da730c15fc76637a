// The changes that were made from the page, each with its undo.
import { useState } from "preact/hooks";
import { current, go, selecting } from "./address.ts";
import { type Answer, call, renewAll, useAction, useCall } from "./calls.ts";
import { Button, clockText, Problem } from "./parts.tsx";

export function UndoBar() {
  const [latest, ...earlier] = useCall("edits", {}, { under: "" }).answer ?? [];
  if (!latest) return null;
  return (
    <footer>
      <section aria-label="Your changes">
        <Entry key={latest.id} entry={latest} />
        {earlier.length > 0 && (
          <details>
            <summary>Earlier changes ({earlier.length})</summary>
            {earlier.map((entry) => (
              <Entry key={entry.id} entry={entry} />
            ))}
          </details>
        )}
      </section>
    </footer>
  );
}

function Entry({ entry: { id, title, timeMs, isUndone } }: { entry: Answer<"edits">[number] }) {
  const { isBusy, problem, run } = useAction();
  const [{ question, note }, setAnswer] = useState<{ question?: string | undefined; note?: string | undefined }>({});
  const undo = (detaches: boolean) => () =>
    run(async () => {
      const answer = await call("undo", { id, detaches }).finally(renewAll);
      setAnswer(answer);
      dispatchEvent(new Event("undone"));
      if (answer.renamed && answer.renamed.from === current().key) go(selecting(answer.renamed.to, false));
    });
  return (
    <div>
      <div class="buttons">
        <span class="faint">{clockText(timeMs)}</span>
        <span role="status">{isUndone ? `Undone: ${title}` : title}</span>
        {!isUndone && (
          <Button isDisabled={isBusy} onClick={undo(question !== undefined)}>
            {question ? "Restore without a lease" : "Undo"}
          </Button>
        )}
        {question && <Button onClick={() => setAnswer({})}>Leave it</Button>}
      </div>
      <Problem text={problem ?? question ?? note} />
    </div>
  );
}
