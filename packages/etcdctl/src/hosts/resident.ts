// Sends the programs of a host to its resident tools, so that each needs neither an SSH session nor a start of Node.
// Streams keep a session of their own, and so does any program on a host where the tools do not run.
import { type Call, OWN_VERSION, sentence } from "@etcd-ts/cli";
import { Channel, GARBLED } from "./channel.ts";
import { type ExecuteOptions, type Result, textOf, unlessAborted } from "./execute.ts";
import { afterPrefix, type Launcher, type ResidentTools, type ToolWords, WITH_VARIABLE } from "./network.ts";
import { errorsOf, HostError } from "./steps.ts";

const KILLED = 255;

/** Returns the call of a tool that a command line amounts to, even behind `flock FILE`, `env -u` or WITH_VARIABLE. */
function toolCall(call: Call, tools: ToolWords): Call | undefined {
  const ofEtcdutl = afterPrefix(tools.etcdutl, call.words);
  if (ofEtcdutl) return { ...call, tool: "etcdutl", words: ofEtcdutl };
  const ofEtcdctl = afterPrefix(tools.etcdctl, call.words);
  if (ofEtcdctl && call.lock === undefined) return { ...call, tool: "etcdctl", words: ofEtcdctl };

  const [program, first = "", second = ""] = call.words;
  if (program === "flock" && first.startsWith("/") && call.lock === undefined)
    return toolCall({ ...call, lock: first, words: call.words.slice(2) }, tools);
  if (program === "env" && first === "-u") {
    const rest = call.words.slice(3);
    const variables = { ...call.variables, [second]: null };
    return toolCall({ ...call, variables, words: rest[0] === "-u" ? ["env", ...rest] : rest }, tools);
  }

  const words = afterPrefix(WITH_VARIABLE, call.words);
  const [, name, value = "", input = ""] = (words && /^(\w+)=([^\n]*)\n(.*)$/s.exec(call.input)) ?? [];
  if (!words || name === undefined) return undefined;
  return toolCall({ ...call, words, input, variables: { ...call.variables, [name]: value } }, tools);
}

interface Started extends ToolWords {
  readonly channel: Channel;
  /** Ends the session of the channel. */
  readonly abandonment: AbortController;
  /** The tools have run, so their failure is no longer the answer to whether the host has them. */
  hasRun: boolean;
}

export class Resident implements ResidentTools {
  readonly #address: string;
  readonly #launch: Launcher;
  #started: Started | undefined;

  /** @param launch starts a session for each program */
  constructor(address: string, launch: Launcher) {
    this.#address = address;
    this.#launch = launch;
  }

  async start({ etcdctl, etcdutl }: ToolWords): Promise<Result | undefined> {
    if (this.#started?.etcdctl.join() !== etcdctl.join()) this.stop();
    this.#started ??= this.#prepare({ etcdctl, etcdutl });
    const started = this.#started;
    const failure = await started.channel.start();
    if (!failure) started.hasRun = true;
    else if (!started.hasRun && this.#started === started) this.stop();
    return failure;
  }

  #prepare({ etcdctl, etcdutl }: ToolWords): Started {
    const abandonment = new AbortController();
    const launch: Launcher = (words, options) => this.#launch(words, { ...options, signal: abandonment.signal });
    return { etcdctl, etcdutl, channel: new Channel(launch, etcdctl, etcdutl), abandonment, hasRun: false };
  }

  abandon(): void {
    this.#started?.abandonment.abort();
    this.stop();
  }

  stop(): void {
    this.#started?.channel.end();
    this.#started = undefined;
  }

  readonly launch: Launcher = async (words, options = {}) => {
    const input = textOf(options);
    if (!this.#started || input === undefined) return this.#launch(words, options);
    options.signal?.throwIfAborted();
    return unlessAborted(this.#call(this.#started, { words, input }, options), options.signal);
  };

  async #call(started: Started, plain: Call, options: ExecuteOptions): Promise<Result> {
    const call = toolCall(plain, started) ?? plain;
    const outcome = await started.channel.call(call, options);
    if (outcome === GARBLED) {
      const advice = sentence("A login script there may have started a job that prints. Redirect its output.");
      throw new HostError(`other output has garbled a reply from ${this.#address}`, advice);
    }
    if ("reply" in outcome) {
      const { code, stdout, stderr } = outcome.reply;
      if (code !== KILLED) return { code, stdout, stderr };
      throw new HostError(`${call.tool ?? call.words[0]} has crashed on ${this.#address}`, errorsOf(outcome.reply));
    }

    const details = errorsOf(outcome.failure);
    if (outcome.wasSent) throw new HostError(`the tools have crashed on ${this.#address}`, details);
    if (call.tool && started.hasRun)
      throw new HostError(`release ${OWN_VERSION} of the tools no longer runs on ${this.#address}`, details);
    // A stopped member can still be started.
    return this.#launch(plain.words, options);
  }
}
