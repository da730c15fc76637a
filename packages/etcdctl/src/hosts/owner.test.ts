import { expect, it } from "vitest";
import type { MemberProcess } from "../agent/processes.ts";
import { isDedicated, refuseOtherManagers, requireListed, requireOwner, serviceOf } from "./owner.ts";
import type { Unit } from "./systemd.ts";

const place = { address: "a", dataDir: "/data" };
const member = (cgroup: string, more: Partial<MemberProcess> = {}) =>
  ({ pid: 7, ancestors: [6], cgroup, containerIds: [], isHolder: true, dataDir: "/data", ...more }) as MemberProcess;
const unit = (name: string, more: Partial<Unit> = {}) => ({ name, isRunning: true, mainPid: 5, ...more }) as Unit;
const contained = member("/system.slice/docker-1.scope", { isContained: true });
const main = member("/system.slice/etcd.service", { pid: 5, isHolder: false, dataDir: "/main" });

it.each([
  ["/system.slice/etcd-events.service", "etcd-events"],
  ["/system.slice/system-etcd.slice/etcd@one.service/payload", "etcd@one"],
  ["/user.slice/user-0.slice/user@0.service/app.slice/tmux.scope", undefined],
  ["/system.slice/run-r1.scope", undefined],
])("the service of a process in %s is %s", (cgroup, service) => {
  expect(serviceOf(member(cgroup))).toBe(service);
});

it("a service is taken for etcd's only if etcd is its main process, or in its name", () => {
  const units = [unit("store", { mainPid: 7 }), unit("etcd-wrapper"), unit("cron")];
  expect(units.map((each) => isDedicated(each, member("")))).toEqual([true, true, false]);
});

it.each([
  ["in another unit", [member("/system.slice/cron.service")], unit("etcd"), "runs in the unit cron"],
  ["stopped, beside the unit's own etcd", [main], unit("etcd"), "runs the etcd of /main"],
  ["in a container, beside the unit's own etcd", [contained, main], unit("etcd"), "runs the etcd of /main"],
  ["in a container without a unit", [contained], unit("etcd", { isRunning: false }), "runs in a container"],
  ["in one of two containers", [contained, { ...contained, isHolder: false }], unit("etcd"), "runs in a container"],
  ["detached from its unit", [member("/system.slice/run-r1.scope")], unit("etcd", { mainPid: 6 }), "outside the unit"],
  ["started by hand", [member("/user.slice/session-1.scope")], unit("etcd"), "outside the unit"],
  ["running while its unit is not", [member("")], unit("etcd", { isRunning: false }), "outside the unit"],
])("requireOwner() refuses an etcd that is %s", (_, members, unit, error) => {
  expect(() => requireOwner({ ...place, members, unit, isNamed: false })).toThrow(error);
});

it.each([
  ["in the unit", [member("/system.slice/etcd.service")], unit("etcd")],
  ["stopped", [], unit("etcd", { isRunning: false })],
  ["the only container, beside a running unit", [contained], unit("etcd")],
  ["behind su", [member("/user.slice/session-c1.scope")], unit("etcd", { mainPid: 6 })],
])("requireOwner() accepts an etcd that is %s", (_, members, unit) => {
  expect(() => requireOwner({ ...place, members, unit, isNamed: false })).not.toThrow();
});

it.each([
  ["/var/lib/rancher/rke2/server/db/etcd", "", "k3s or RKE2"],
  ["/data", "k3s", "k3s or RKE2"],
  ["/data", "docker", "runs all containers"],
])("the directory %s with the unit %j is left to the manual", (dataDir, name, error) => {
  expect(() => refuseOtherManagers({ address: "a", dataDir }, name)).toThrow(error);
});

it("requireListed() needs the member's own container among those of crictl", () => {
  const own = { ...contained, containerIds: ["abc123"] };
  for (const listed of [[], ["def"]]) expect(() => requireListed(place, own, listed)).toThrow("does not list");
  expect(() => requireListed(place, own, ["abc"])).not.toThrow();
  expect(() => requireListed(place, undefined, [])).not.toThrow();
});
