// The preview of an edit, and the button that makes it.
import type { ComponentChildren } from "preact";
import { useContext, useState } from "preact/hooks";
import { type Answer, call, type Request, renewAll, useAction, useCall } from "./calls.ts";
import { Button, Lines, Problem, Session, Status } from "./parts.tsx";

interface Props {
  readonly edit: Request<"plan">;
  /** The text of the button. */
  readonly verb: string | ((plan: Answer<"plan">) => string);
  readonly note?: (plan: Answer<"plan">) => ComponentChildren;
  readonly onDone: () => void;
  readonly onBack: () => void;
  readonly back?: string;
}

export function Change({ edit, verb, note, onDone, onBack, back = "Cancel" }: Props) {
  const { cluster } = useContext(Session);
  const loaded = useCall("plan", edit, { isScan: true });
  const { isBusy, problem, run } = useAction();
  const [wasOvertaken, setWasOvertaken] = useState(false);
  const plan = loaded.isStale ? undefined : loaded.answer;
  const make = async ({ revision, question }: Answer<"plan">): Promise<void> => {
    const isDone = await call("change", { ...edit, revision, detaches: question !== undefined }).finally(renewAll);
    if (isDone) return onDone();
    setWasOvertaken(true);
    loaded.reload();
  };
  return (
    <section class="card" aria-label="Preview">
      {wasOvertaken && (
        <p role="alert">Nothing was changed, because the key has changed since the preview. This is a new preview.</p>
      )}
      <Status of={loaded} />
      {plan && note?.(plan)}
      {plan && (plan.isEmpty ? <p>There is nothing to change.</p> : <Lines lines={plan.lines} />)}
      {plan?.warning && <p class="changed">{plan.warning}</p>}
      <Problem text={plan?.question} />
      <Problem text={problem} />
      <div class="buttons">
        {plan && !plan.isEmpty && !problem && (
          <Button
            kind={edit.action.startsWith("delete") ? "danger" : "primary"}
            isDisabled={isBusy}
            onClick={() => run(() => make(plan))}
          >
            {plan.question ? "Create it without a lease" : typeof verb === "string" ? verb : verb(plan)}
          </Button>
        )}
        {problem && <Button onClick={() => run(async () => loaded.reload())}>New preview</Button>}
        <Button onClick={onBack}>{back}</Button>
        <span class="faint">This writes to {cluster}.</span>
      </div>
    </section>
  );
}
