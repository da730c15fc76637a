/** An operator who takes the first step of docs/operating/recovery.md, and then does what the tools print. */
import fs from "node:fs";
import { commandsIn, followAdvice, runInstalled } from "../harness/advice.ts";
import { Member, must, realBin, until } from "../harness/processes.ts";
import { call, keysAt, type Machine, QUICK, type Site } from "./site.ts";

interface Report {
  readonly findings: readonly { text: string; command: string; member?: string; nextOn?: string; step: string }[];
  readonly members: readonly { id?: string; endpoint?: string; answers: boolean; isLeader: boolean }[];
  readonly clusters?: readonly { names: string[] }[];
}

interface Saved {
  readonly machines: readonly Machine[];
  readonly keys: readonly string[];
}

const ROUNDS_MAX = 15;

export class Operator {
  /** What was run, and what it printed. */
  transcript = "";
  /** The keys that the real etcd serves from each file that was saved before a choice. */
  readonly files: (readonly string[])[] = [];
  readonly #site: Site;
  /** The truth, which is used only where a tool asks for a choice. */
  readonly #wanted: ReadonlySet<string>;
  #hasCompared = false;
  #moves = 0;

  constructor(site: Site, wanted: ReadonlySet<string>) {
    this.#site = site;
    this.#wanted = wanted;
  }

  async recover(): Promise<void> {
    const { all } = this.#site;
    for (let round = 0; round < ROUNDS_MAX; round++) {
      const words = [`--endpoints=${all.map(({ url }) => url)}`, "--interval=10ms", "--command-timeout=2s"];
      const report: Report = JSON.parse(await this.#run("etcdctl", "doctor", ...words, "-w", "json"));
      const { findings, members } = report;
      const serving = all.filter(({ url }) => members.some((each) => each.endpoint === url && each.id && each.answers));
      const outsider = all.find((machine) => !serving.includes(machine));
      const leads = (pattern: RegExp) => findings.filter(({ command }) => pattern.test(command));
      const hasLeader = members.some(({ isLeader, answers }) => isLeader && answers);
      // On a busy machine, doctor's short timeout can end before a healthy member answers.
      const silent = all.filter(({ name, url }) =>
        findings.some(({ text, member }) => text.startsWith("no answer") && (member === name || member === url)),
      );
      if ((await Promise.all(silent.map(({ member }) => member?.isHealthy()))).includes(true)) continue;
      if (leads(/ cluster-\d/).length > 0) await this.#chooseRunning(report);
      else if (!hasLeader || (leads(/ inspect /).length > 0 && !this.#hasCompared)) await this.#compareAll();
      else if (!outsider) return;
      else if (leads(/ member replace /).some(({ step }) => step === "cluster")) await this.#join(outsider, serving);
      else await this.#cure(outsider, serving);
    }
    throw new Error("the advice does not end");
  }

  async #run(tool: "etcdctl" | "etcdutl", ...words: string[]): Promise<string> {
    const { stdout, stderr } = await runInstalled(tool, words, { cwd: this.#site.cwd });
    this.transcript += `$ ${tool} ${words.join(" ")}\n${stdout.replace(/,"members":\[\{.*/, "").replaceAll('"text"', "\n$&")}${stderr}`;
    return stdout;
  }

  async #paste(command: string, exitCodes = [0]): Promise<string> {
    this.transcript += `$ ${command}\n`;
    const output = await followAdvice([command], { cwd: this.#site.cwd, exitCodes });
    this.transcript += output;
    return output;
  }

  /** Runs a command that writes a snapshot, and lets the real etcd tell what that holds. */
  async #save(command: string, machines: readonly Machine[]): Promise<Saved> {
    await this.#paste(command, [0, 20]);
    const file = `${this.#site.cwd}/${/\S+\.db/.exec(command)?.[0]}`;
    const options = { bin: String(realBin), dataDir: `${file}.${this.files.length}`, flags: QUICK };
    await must("etcdutl", ["snapshot", "restore", file, `--data-dir=${options.dataDir}`], options);
    fs.rmSync(file);
    await using member = await Member.start(options);
    const keys = await keysAt(member.clientUrl);
    this.files.push(keys);
    return { machines, keys };
  }

  /** Gives up all machines of `among` but those of the side with the wanted keys. */
  async #choose(sides: readonly Saved[], among: readonly Machine[]): Promise<void> {
    const score = ({ keys }: Saved): number => keys.filter((key) => this.#wanted.has(key)).length;
    const [chosen] = sides.toSorted((a, b) => score(b) - score(a));
    for (const machine of among) if (!chosen?.machines.includes(machine)) await this.#moveAway(machine);
  }

  async #moveAway(machine: Machine): Promise<void> {
    await this.#site.kill([machine]);
    this.transcript += `$ mv ${machine.dataDir}/member\n`;
    if (hasMember(machine)) fs.renameSync(`${machine.dataDir}/member`, `${machine.dataDir}.${this.#moves++}`);
  }

  async #chooseRunning({ findings, clusters = [] }: Report): Promise<void> {
    const namedIn = (text = "") =>
      this.#site.all.filter(({ name, url }) => text.split(/,? /).some((word) => word === name || word === url));
    const sides: Saved[] = [];
    for (const { command, text, nextOn } of findings.filter((each) => / cluster-\d/.test(each.command))) {
      const stopped = namedIn(nextOn);
      await this.#site.kill(stopped);
      const line = command.replace("DATA_DIR", stopped[0]?.dataDir ?? "");
      sides.push(await this.#save(line, namedIn(text.split("saves the data of ")[1])));
    }
    await this.#choose(sides, namedIn(clusters.flatMap(({ names }) => names).join(" ")));
  }

  /** docs/operating/without-ssh.md */
  async #compareAll(): Promise<void> {
    const site = this.#site;
    this.#hasCompared = true;
    await site.kill();
    const left = site.all.filter(hasMember);
    const fromBackup = `etcdutl-ts snapshot restore backup.db --data-dir ${site.all[0]?.dataDir} --replace --dry-run`;
    if (left.length === 0) return this.#restoreAll(fromBackup);
    const { next, clusters } = JSON.parse(
      await this.#run("etcdutl", "inspect", ...left.map(({ dataDir }) => dataDir), "-w", "json"),
    );
    const commands: string[] = next.commands;
    const [first = ""] = commands;
    const namedIn = (text: string) => left.filter(({ dataDir }) => text.includes(dataDir));
    if (first.startsWith("etcd ")) return site.start(namedIn(commands.join()));
    if (first.includes("SNAPSHOT"))
      return this.#restoreAll(first.replace("SNAPSHOT", "backup.db").replace("DATA_DIR", left[0]?.dataDir ?? ""));
    if (!first.includes("--output cluster-")) return this.#salvage(first);
    const sides: Saved[] = [];
    for (const command of commands) {
      const { dataDirs } = clusters.find(({ label }: { label: string }) => command.includes(`cluster-${label}`));
      sides.push(await this.#save(command, namedIn(dataDirs.join())));
    }
    await this.#choose(sides, left);
    await this.#compareAll();
  }

  async #salvage(command: string): Promise<void> {
    const site = this.#site;
    fs.rmSync(`${site.cwd}/salvaged.db`, { force: true });
    const restore =
      commandsIn(await this.#paste(command, [0, 20])).findLast((each) => each.includes(" restore ")) ?? "";
    if (restore.includes("--print-commands")) return this.#restoreAll(restore);
    await this.#paste(restore);
    await this.#startRestored(site.all.filter(({ dataDir }) => restore.includes(dataDir)));
  }

  async #restoreAll(command: string): Promise<void> {
    const lines = (await this.#paste(command)).match(/^etcdutl-ts .*/gm) ?? [];
    const restored: Machine[] = [];
    for (const line of lines) {
      const machine = this.#site.all.find(({ peerUrl }) => line.includes(`-urls ${peerUrl} `)) as Machine;
      await this.#paste(line.replace(/--data-dir \S+/, `--data-dir ${machine.dataDir}`));
      restored.push(machine);
    }
    await this.#startRestored(restored);
  }

  async #startRestored(restored: Machine[]): Promise<void> {
    for (const machine of this.#site.all) if (!restored.includes(machine)) await this.#moveAway(machine);
    await this.#site.start(restored);
  }

  /** One machine does not serve, and the others have a leader. */
  async #cure(machine: Machine, serving: readonly Machine[]): Promise<void> {
    await this.#site.kill([machine]);
    if (!hasMember(machine)) return this.#join(machine, serving);
    const output = await this.#run("etcdutl", "inspect", machine.dataDir);
    const printed = (part: RegExp) => commandsIn(output).find((command) => part.test(command));
    const ask = printed(/ endpoint status /);
    if (ask === undefined) return this.#compareAll();
    const at = `--endpoints=${serving.map(({ url }) => url)}`;
    const reaching = (command: string) => `${command.replace(/ --endpoints=\S+/, "")} ${at}`;
    const status = await until("the others answer", () => this.#paste(reaching(ask)));
    const id = /\(decimal (\d+)\)/.exec(output)?.[1] ?? "";
    const isFarEnough = [...output.matchAll(/(Revision|RaftIndex) (\d+)/g)].every(([, field, least]) =>
      [...status.matchAll(new RegExp(`"${field}" : (\\d+)`, "g"))].some(([, each]) => Number(each) >= Number(least)),
    );
    if (status.includes(`"ClusterID" : ${id}`) && isFarEnough)
      return this.#join(machine, serving, printed(/ member replace [0-9a-f]+ /));
    const theirs = await this.#save(`etcdctl-ts snapshot save theirs.db --endpoints=${serving[0]?.url}`, serving);
    fs.rmSync(`${this.#site.cwd}/salvaged.db`, { force: true });
    const own = await this.#save(printed(/ salvage /) ?? "", [machine]);
    await this.#choose([theirs, own], [...serving, machine]);
  }

  /** docs/operating/without-ssh.md. A member that is no longer listed is added. */
  async #join(machine: Machine, serving: readonly Machine[], printed?: string): Promise<void> {
    const { name, peerUrl } = machine;
    const ctl = `etcdctl-ts --endpoints=${serving.map(({ url }) => url)}`;
    await this.#moveAway(machine);
    const listed = async () => {
      const { members } = await call(serving[0]?.url ?? "", "cluster/member/list", { linearizable: true });
      const own = members.find(({ peerURLs }: { peerURLs: string[] }) => peerURLs.includes(peerUrl));
      return own && { ...own, id: BigInt(own.ID).toString(16) };
    };
    const settings = await until("the member is added", async () => {
      const old = await listed();
      if (!old) return this.#paste(`${ctl} member add ${name} --learner --peer-urls=${peerUrl}`);
      return this.#paste(
        old.name && printed?.includes(old.id) ? printed : `${ctl} member replace ${old.id} --name ${name}`,
      );
    });
    machine.flags = ["--initial-cluster-state=existing", `--initial-cluster=${/CLUSTER="(.*)"/.exec(settings)?.[1]}`];
    await this.#site.start([machine]);
    await until("it votes", async () => {
      const { isLearner, ID } = await listed();
      return !isLearner || call(serving[0]?.url ?? "", "cluster/member/promote", { ID });
    });
  }
}

const hasMember = ({ dataDir }: Machine): boolean => fs.existsSync(`${dataDir}/member`);
