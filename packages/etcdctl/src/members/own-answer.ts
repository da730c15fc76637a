// Gets one member's own answer from an address at which a load balancer may choose any member.
import { hexId } from "@etcd-ts/cli";
import { Maintenance, type ResponseHeader, type StatusResponse } from "@etcd-ts/client/wire";
import type { Connected } from "../context.ts";

/** A balancer that chooses among five members at random misses one of them this often once in 7,500 times. */
const ATTEMPTS_MAX = 40;
/** After this many answers that all came from the same other member, the address is taken to lead only there. */
const STEADY_ATTEMPTS_MAX = 10;

/** Searches take turns. Three that ran in step would each meet the same member of a round robin every time. */
let lastSearch: Promise<unknown> = Promise.resolve();

/**
 * Repeats a request while `otherIn` names another member in its answer.
 * Returns the last answer, which is still another member's if the search has failed.
 */
export async function askUntilOwn<Answer>(
  ask: () => Promise<Answer>,
  otherIn: (answer: Answer) => string | undefined,
): Promise<Answer> {
  let answer = await ask();
  if (otherIn(answer) === undefined) return answer;

  const search = lastSearch.then(async () => {
    const others = new Set<string | undefined>();
    for (let attempts = 1; otherIn(answer) !== undefined; attempts++) {
      others.add(otherIn(answer));
      if (attempts >= (others.size === 1 ? STEADY_ATTEMPTS_MAX : ATTEMPTS_MAX)) break;
      answer = await ask();
    }
    return answer;
  });
  lastSearch = search.catch(() => undefined);
  return search;
}

/** Returns the hexadecimal ID of the member that has answered, unless that is `id`. A gRPC proxy lists itself with ID 0. */
export const otherMemberIn = (
  answer: { readonly header: ResponseHeader | undefined } | undefined,
  id: bigint | undefined,
): string | undefined =>
  id && answer?.header && answer.header.memberId !== id ? hexId(answer.header.memberId) : undefined;

/** Returns the status of member `id`, or that of another member if the endpoint does not lead to it. */
export const askForStatus = (
  { client, timeoutMs }: Pick<Connected, "client" | "timeoutMs">,
  id: bigint | undefined,
  endpoint: string | undefined,
): Promise<StatusResponse> =>
  askUntilOwn(
    () => client.call(Maintenance.methods.status, {}, { timeoutMs, endpoint }),
    (status) => otherMemberIn(status, id),
  );

export const answeredByText = (other: string): string =>
  `member ${other} answers at its client URL; add its own address to --endpoints`;
