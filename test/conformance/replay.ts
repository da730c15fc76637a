/** Runs the steps of a case, and writes down the results in the format of `testdata/golden`. */
import fs from "node:fs";
import path from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { freePort, httpGet, type Program, temporaryFolder, until } from "../e2e/harness/processes.ts";
import { type Case, type CommandStep, type Comparison, type FileStep, type Step, TESTDATA } from "./case.ts";
import { labelOf, RunningCommand, wordsOf } from "./command.ts";
import { applyRules, normalize } from "./normalize.ts";
import { Servers } from "./servers.ts";
import { Variables } from "./variables.ts";

/** The folder of each program. */
export type Programs = Readonly<Record<Program, string>>;

export interface ReplayOptions {
  readonly programs: Programs;
  readonly certs: string;
  /** Whether to run the steps that are marked with `requires`. */
  readonly hasRealSteps: boolean;
}

const stepOf = (step: Step | string): Step => (typeof step === "string" ? { run: step } : step);

const marked = (mark: string, text: string): string =>
  text.replace(
    /[^\n]*\n|[^\n]+/g,
    (line) => `${mark} ${line}${line.endsWith("\n") ? "" : "\n\\ no newline at the end\n"}`,
  );

function fileStep(step: FileStep, variables: Variables): string | undefined {
  const file = variables.expand(step.file);
  if (step.show) {
    const lines = step.show === "list" ? fs.readdirSync(file).sort() : [fs.existsSync(file) ? "there" : "not there"];
    const text = applyRules(variables.withPlaceholders(lines.join("\n")), step.rules);
    return `${step.show} ${step.file}\n${marked("|", `${text}\n`)}`;
  }
  if (step.mkdir) fs.mkdirSync(file, { recursive: true });
  if (step.copy) fs.cpSync(variables.expand(step.copy), file, { recursive: true });
  if (step.text !== undefined) fs.writeFileSync(file, variables.expand(step.text));
  if (step.hex !== undefined) fs.writeFileSync(file, step.hex, "hex");
  if (step.cut !== undefined) fs.truncateSync(file, fs.statSync(file).size - step.cut);
  if (step.flip !== undefined) {
    const bytes = fs.readFileSync(file);
    fs.writeFileSync(file, bytes.with(step.flip, ~Number(bytes.at(step.flip))));
  }
  return undefined;
}

class Replay implements AsyncDisposable {
  readonly #folder = temporaryFolder("conformance");
  readonly #variables = new Variables();
  readonly #commands: RunningCommand[] = [];
  readonly #case: Case;
  readonly #programs: Programs;
  readonly #servers: Servers;

  constructor(given: Case, { programs, certs }: ReplayOptions) {
    this.#case = given;
    this.#programs = programs;
    this.#servers = new Servers(programs.etcd, this.#variables);
    const folders = { certs, fixtures: path.join(TESTDATA, "fixtures"), tmp: this.#folder.path };
    for (const [name, folder] of Object.entries(folders)) this.#variables.capture(name, folder);
  }

  async setUp(): Promise<void> {
    const { vars = {}, cluster, clusters = {}, setup = [] } = this.#case;
    // In ascending order, because the tools sort some addresses.
    const ports = (await Promise.all(Object.keys(vars).map(freePort))).sort();
    for (const [i, [name, value]] of Object.entries(vars).entries()) {
      this.#variables.set({ [name]: value === "port" ? String(ports[i]) : this.#variables.expand(value) });
      for (const host of ["127.0.0.1", "localhost"]) this.#variables.hide(`${host}:${ports[i]}`, name);
    }
    if (cluster) await this.#servers.startCluster(cluster);
    for (const [key, spec] of Object.entries(clusters)) await this.#servers.startCluster(spec, key);
    for (const step of setup.map(stepOf)) {
      const result = await this.step(step);
      if (result && !result.includes("\nexit 0\n")) throw new Error(`the setup failed: ${result}`);
    }
  }

  /** Returns the step's part of the recording, if it has one. */
  async step(step: Step): Promise<string | undefined> {
    const { expand } = this.#variables;
    if ("run" in step) {
      const command = this.#start(step);
      return step.bg ? undefined : this.#result(command);
    }
    if ("until" in step) {
      const last = await until(`${step.until} prints ${step.matches}`, async () => {
        const command = this.#start({ ...step, run: step.until });
        await command.end();
        return new RegExp(expand(step.matches), "m").test(command.text) && command;
      });
      return step.record ? this.#result(last) : undefined;
    }
    if ("signal" in step) {
      // A call that the signal interrupts may or may not be logged.
      const result = await this.#result(this.#named(step.signal), { logs: "drop", ...step }, step.sig);
      return `end of ${step.signal} (${step.sig}): ${result}`;
    }
    if ("finish" in step) return `end of ${step.finish}: ${await this.#result(this.#named(step.finish), step)}`;
    if ("file" in step) return fileStep(step, this.#variables);
    if ("wait" in step) {
      const [command, pattern] = [this.#named(step.wait), new RegExp(expand(step.for), "gm")];
      const count = () => command.output("stdout").toString().match(pattern)?.length ?? 0;
      await until(`${labelOf(command.step)} prints ${step.for}`, () => count() >= (step.times ?? 1));
    } else if ("metric" in step) {
      const line = `${step.metric} ${step.is}`;
      await until(line, async () => (await httpGet(`${this.#variables.get("url")}/metrics`)).includes(`\n${line}\n`));
    } else if ("write" in step) this.#named(step.write).child.stdin?.write(expand(step.text));
    else if ("close" in step) this.#named(step.close).child.stdin?.end();
    else if ("sleep" in step) await delay(step.sleep);
    else if ("server" in step) await this.#servers.step(step);
    else throw new Error(`unknown step: ${JSON.stringify(step)}`);
    return undefined;
  }

  /** `etcdctl` gets the endpoint of the first member, unless the step names one. */
  #start(step: CommandStep): RunningCommand {
    const [program = "", ...args] = wordsOf(step);
    const { cluster, ctl = [] } = this.#case;
    if (program === "etcdctl" && cluster) {
      const hasOwn = args.some((word) => /^--endpoints(=|$)/.test(word)) || "ETCDCTL_ENDPOINTS" in (step.env ?? {});
      args.unshift(...(hasOwn ? [] : [`--endpoints=${this.#variables.get(cluster.tls ? "url" : "ep")}`]), ...ctl);
    }
    const file = path.join(this.#programs[program as Program], program);
    const command = new RunningCommand(file, args, step, this.#variables);
    this.#commands.push(command);
    return command;
  }

  #named(name: string): RunningCommand {
    const command = this.#commands.findLast(({ step }) => step.bg === name);
    if (!command) throw new Error(`the case has no command ${name} in the background`);
    return command;
  }

  async #result(command: RunningCommand, more: Comparison = {}, signal?: NodeJS.Signals): Promise<string> {
    const exit = await command.end(signal);
    const step = { ...command.step, ...more };
    for (const [name, pattern] of Object.entries(step.capture ?? {})) {
      const match = new RegExp(pattern, "m").exec(command.text);
      if (!match) throw new Error(`${labelOf(step)} did not print ${pattern}:\n${command.text}`);
      this.#variables.capture(name, (match[1] ?? match[0]).trim());
    }
    const { exact = [], rules = [] } = this.#case;
    const how = {
      ...this.#case,
      ...step,
      exact: exact.concat(step.exact ?? []),
      rules: [...rules, ...(step.rules ?? [])],
    };
    const shown = (stream: "stdout" | "stderr") => normalize(command.output(stream), stream, how, this.#variables);
    return `${labelOf(step)}\nexit ${exit}\n${marked("|", shown("stdout"))}${marked("!", shown("stderr"))}`;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.allSettled(this.#commands.map((command) => command.end("SIGKILL")));
    await this.#servers[Symbol.asyncDispose]();
    this.#folder[Symbol.dispose]();
  }
}

export async function replay(given: Case, options: ReplayOptions): Promise<string> {
  await using run = new Replay(given, options);
  await run.setUp();
  const blocks = [`case ${given.name}\n`];
  for (const step of given.steps.map(stepOf)) {
    const result = step.requires && !options.hasRealSteps ? "left out\n" : await run.step(step);
    if (result) blocks.push(`[${blocks.length}] ${step.requires ? "(real) " : ""}${result}`);
  }
  return blocks.join("\n");
}

/** Returns a recording as {@link replay} writes it without `hasRealSteps`. */
export const withoutRealSteps = (recording: string): string =>
  recording.replace(/^(\[\d+\] \(real\) )(?:.+\n)+/gm, "$1left out\n");
