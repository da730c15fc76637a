// The plan of a run and its verdict.
import type { Answer } from "./calls.ts";
import { count, keysText, Lines, nameText } from "./parts.tsx";

type Preview = Answer<"preview">;

const ACTIONS: Readonly<Record<string, string>> = { create: "added", replace: "changed", delete: "deleted" };

export function PlanTable({ plan: { put, deleted, rows, more } }: { plan: NonNullable<Preview["plan"]> }) {
  return (
    <>
      <h2>
        This would put {keysText(put)} and delete {keysText(deleted)}.
      </h2>
      {rows.length > 0 && (
        <table class="plan" aria-label="Plan">
          <thead>
            <tr>
              <th>Key</th>
              <th>Change</th>
              <th>Size</th>
            </tr>
          </thead>
          <tbody>
            {rows.map(({ key, action, size, lines }) => (
              <tr>
                <td>
                  <span class="name">{nameText(key)}</span>
                  {lines.length > 0 && <Lines lines={lines} />}
                </td>
                <td class={ACTIONS[action]}>{action}</td>
                <td>{size}</td>
              </tr>
            ))}
          </tbody>
        </table>
      )}
      {more > 0 && <p class="faint">{count(more)} more changes are not listed.</p>}
    </>
  );
}

export function VerdictTable({
  isExpected,
  verdict,
}: {
  isExpected: boolean;
  verdict: NonNullable<Preview["verdict"]>;
}) {
  const title = isExpected ? "Expected verdict" : "Verdict, read back from the cluster";
  const fulfilledClass = isExpected ? undefined : "added";
  return (
    <>
      <table class="verdict" aria-label={title}>
        <thead>
          <tr>
            <th>{title}</th>
            <th>Keys</th>
          </tr>
        </thead>
        <tbody>
          {verdict.rows.map(({ label, isFulfilled, count: all, names }) => (
            <tr>
              <th class={isFulfilled ? fulfilledClass : "deleted"}>
                {count(all)} {isExpected && "would be "}
                {label}
              </th>
              <td>
                {names.join(", ")}
                {all > names.length && `, and ${count(all - names.length)} more`}
              </td>
            </tr>
          ))}
        </tbody>
      </table>
      {verdict.notes.map((note) => (
        <p class="changed">{note}</p>
      ))}
    </>
  );
}
