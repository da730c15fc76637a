// Says what reading all of the history costs, and asks.
import { humanBytes } from "@etcd-ts/formats/go/strconv";
import { useContext, useState } from "preact/hooks";
import { useCall } from "./calls.ts";
import { Button, count, Session, Status } from "./parts.tsx";

export function WholeHistory({ title, start }: { title: string; start: () => void }) {
  const [isAsking, setIsAsking] = useState(false);
  return isAsking ? (
    <Question start={start} close={() => setIsAsking(false)} />
  ) : (
    <Button kind="link" onClick={() => setIsAsking(true)}>
      {title}
    </Button>
  );
}

function Question({ start, close }: { start: () => void; close: () => void }) {
  const { isLive } = useContext(Session);
  const loaded = useCall("historyCost", {});
  const { revisions = 0, databaseBytes } = loaded.answer ?? {};
  const size = databaseBytes ? ` (${humanBytes(databaseBytes)})` : "";
  return (
    <div class="card">
      <Status of={loaded} />
      {loaded.answer && (
        <p>
          This reads {count(revisions)} revisions.{" "}
          {isLive && `For a long history, the member sends a snapshot of its database${size}, which slows it down.`}
        </p>
      )}
      <div class="buttons">
        <Button
          kind="primary"
          onClick={() => {
            close();
            start();
          }}
        >
          Read the whole history
        </Button>
        <Button onClick={close}>Cancel</Button>
      </div>
    </div>
  );
}
