import { setImmediate as nextTurn } from "node:timers/promises";
import { expect, test } from "vitest";
import { changes, fakeCluster, urls } from "../testing/cluster.ts";
import { type Answers, etcdctl } from "../testing/harness.ts";

const SERVICE = "http://127.0.0.1:4";
const DEFRAG = ["defrag", "--cluster", "--when=size>0", `--endpoints=${SERVICE}`];

interface Network {
  /** The service sends each call to the next member. Otherwise, it sends all to the first. */
  readonly balancesCalls: boolean;
  readonly unreachable?: string | undefined;
}

/** Each member also advertises the service, which answers sooner than its own URL. */
function behindService({ balancesCalls, unreachable }: Network): Answers {
  const cluster = fakeCluster({ Range: () => ({}) });
  const members = urls.map((url, i) => ({ id: BigInt(i + 1), name: `m${i}`, clientUrls: [url, SERVICE] }));
  let calls = 0;
  return {
    ...cluster,
    MemberList: () => ({ members }),
    async Status(request, { endpoint }) {
      if (endpoint === SERVICE)
        return cluster["Status"]?.(request, { endpoint: urls[balancesCalls ? calls++ % 3 : 0] });
      await nextTurn();
      if (endpoint === unreachable) throw new Error("no route");
      return cluster["Status"]?.(request, { endpoint });
    },
  };
}

test("defrag reaches each member at its own URL, and not at the one that they share", async () => {
  const { exit, calls } = await etcdctl(DEFRAG, { answers: behindService({ balancesCalls: true }) });
  expect([exit, changes(calls)]).toEqual([0, ["Defragment 1", "Defragment 2", "Defragment 0"]]);
});

test("defrag uses a shared URL that stays with a member which is otherwise unreachable", async () => {
  const { exit, out } = await etcdctl(DEFRAG, {
    answers: behindService({ balancesCalls: false, unreachable: urls[0] }),
  });
  expect([exit, out]).toEqual([0, expect.stringContaining(`${SERVICE}: defragmented`)]);
});

test("defrag changes nothing if only a balancer of calls leads to a member", async () => {
  const { exit, calls } = await etcdctl(DEFRAG, {
    answers: behindService({ balancesCalls: true, unreachable: urls[0] }),
  });
  expect([exit, changes(calls)]).toEqual([1, []]);
});

test("doctor measures each member at its own URL", async () => {
  const words = ["doctor", "--interval=1ms", "-w", "json", `--endpoints=${SERVICE}`];
  const { out } = await etcdctl(words, { answers: behindService({ balancesCalls: true }) });
  expect(JSON.parse(out).members).toMatchObject(urls.map((endpoint) => ({ endpoint })));
});
