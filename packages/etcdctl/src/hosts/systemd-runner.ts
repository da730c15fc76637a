// An etcd that a unit of systemd runs.
import path from "node:path";
import { logReport, type Runner } from "./runner.ts";
import { journalOf, showUnit, stopUnits, type Unit } from "./systemd.ts";
import { shellCommand } from "@etcd-ts/cli";

export const systemdRunner = (unit: Unit): Runner => ({
  unit,
  title: unit.name,
  stopCommand: shellCommand(["systemctl", "stop", unit.name]),
  source: { unit },

  defaultDataDir: (name) => path.posix.resolve(unit.workingDirectory || "/", `${name}.etcd`),
  stop: (host) => stopUnits(host, [unit.name]),

  lastLog: async (host) => (await journalOf(host, unit)).split(/^Start(?:ing|ed) .*/m).at(-1) ?? "",

  async watchStart(host) {
    const since = (await host.run(["date", "+%s"])).stdout.trim();
    let restarts: number | undefined;
    return {
      async hasExited() {
        const now = await showUnit(host, unit.name);
        restarts ??= now.restarts;
        return now.hasExited || now.restarts > restarts;
      },
      async log() {
        const journal = await journalOf(host, unit, `--since=@${since}`);
        return logReport(`the journal of ${unit.name} on ${host.address}`, journal);
      },
    };
  },

  // Any other program, such as a script that ignores its arguments, might start etcd as root.
  async releaseOf(host, { found }) {
    if (!found.isEtcd) return undefined;
    const { stdout } = await host.run(["timeout", "20", found.program, "--version"]);
    const version = /^etcd Version: (\S+)/.exec(stdout)?.[1];
    return version === undefined ? undefined : { version, own: /^Git SHA: etcd-ts-(\S+)/m.exec(stdout)?.[1] ?? "" };
  },
});
