// The time that leases have left, and their other keys.
import { useState } from "preact/hooks";
import { href, selecting } from "./address.ts";
import { useCall } from "./calls.ts";
import { Button, keysText, nameText, Status, secondsText } from "./parts.tsx";

const REFRESH_MS = 3_000;

/** Returns a function that says how long a lease has left. A keep-alive changes no key, so this asks again and again. */
export function useTtls(leases: readonly (string | undefined)[], isLive: boolean): (lease: string) => string {
  const asked = isLive ? [...new Set(leases.filter((lease) => lease !== undefined))] : [];
  const { answer, problem } = useCall(
    "ttls",
    { leases: asked },
    { everyMs: REFRESH_MS, unless: () => asked.length === 0 },
  );
  return (lease) => {
    const seconds = problem ? undefined : answer?.[lease];
    return !isLive ? "had a lease" : seconds === undefined ? "unknown" : seconds < 0 ? "ended" : secondsText(seconds);
  };
}

export function LeaseLine({ lease, isLive }: { lease: string; isLive: boolean }) {
  const ttlOf = useTtls([lease], isLive);
  const [isOpen, setIsOpen] = useState(false);
  if (!isLive) return <p class="faint">Lease {lease}</p>;
  return (
    <>
      <p class="faint">
        Lease {lease} · time left: {ttlOf(lease)} ·{" "}
        <Button kind="link" onClick={() => setIsOpen(!isOpen)}>
          {isOpen ? "Hide its keys" : "Show its keys"}
        </Button>
      </p>
      {isOpen && <LeaseKeys lease={lease} />}
    </>
  );
}

function LeaseKeys({ lease }: { lease: string }) {
  const loaded = useCall("lease", { lease }, { under: "", unless: () => true, isScan: true });
  const { keys = [], count = 0, outside = 0, grantedTtl = 0 } = loaded.answer ?? {};
  return (
    <section class="card" aria-label="Lease">
      <Status of={loaded} />
      {loaded.answer && (
        <p>
          Granted for {secondsText(grantedTtl)}, with {keysText(count)}
          {outside > 0 && `, ${outside} of them outside this page's prefix`}
          {count - outside > keys.length && `; these are the first ${keys.length}`}:
        </p>
      )}
      {keys.map((key) => (
        <a class="row flat name" href={href(selecting(key, false))}>
          {nameText(key)}
        </a>
      ))}
    </section>
  );
}
