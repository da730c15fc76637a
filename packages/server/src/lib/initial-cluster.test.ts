import { expect, it } from "vitest";
import { initialClusterProblem } from "./initial-cluster.ts";

const differs = async (a: readonly string[], b: readonly string[]) => (a.join() === b.join() ? undefined : "why");

it.each([
  ["a", ["u", "v"], undefined],
  ["a", undefined, undefined],
  ["c", ["u"], `couldn't find local name "c" in the initial cluster configuration`],
  ["a", ["y", "x"], "--initial-cluster has a=u,a=v but missing from --initial-advertise-peer-urls=x,y (why)"],
  ["b", ["x", "w"], "--initial-advertise-peer-urls has x but missing from --initial-cluster=b=w,b=x"],
  ["b", ["w", "w"], "failed to resolve w,w to match --initial-cluster=b=w,b=w (why)"],
])("initialClusterProblem() checks member %s with the advertised URLs %j", async (name, advertised, problem) => {
  const cluster = new Map(Object.entries({ a: ["u", "v"], b: ["w"] }));
  expect(await initialClusterProblem(cluster, { name, advertised }, differs)).toBe(problem);
});

it("initialClusterProblem() refuses a URL that is listed twice", async () => {
  const cluster = new Map(Object.entries({ b: ["u"], a: ["u"] }));
  const problem = await initialClusterProblem(cluster, { name: "a", advertised: ["u"] }, differs);
  expect(problem).toBe("initial cluster a=u,b=u has duplicate url");
});
