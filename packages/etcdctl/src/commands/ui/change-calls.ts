// The calls with which the page changes keys. "Bring back" does what the command line that it shows would do.
import { fromBytes, type Io, shellCommand } from "@etcd-ts/cli";
import { compare, putOp } from "@etcd-ts/client";
import { KV } from "@etcd-ts/client/wire";
import { DEFAULT_PREFIX, type Encryption } from "@etcd-ts/kubernetes";
import { onlyKey, prefixSpan, type Selection, type Source } from "@etcd-ts/sources";
import { currentHeader } from "../../bulk/current-header.ts";
import type { ChangeOptions } from "../../changes/index.ts";
import { BULK_TIMEOUT_MS, type CommandContext, type Connected, type CtlClient } from "../../context.ts";
import { programWords } from "../../contexts/apply.ts";
import { errorText } from "../../errors.ts";
import { openPrinter } from "../../print/printer.ts";
import { revertKeys } from "../revert/keys.ts";
import { rescue } from "../revert/rescue.ts";
import { keyOf } from "./key-calls.ts";

/** Of each of a command's two outputs, the page gets this much. */
const OUTPUT_CHARS_MAX = 100_000;
const NAMESPACE_KEY = new RegExp(`^${DEFAULT_PREFIX}/namespaces/([a-z\\d-]+)$`);

const CHANGE_DEFAULTS: ChangeOptions = {
  isDryRun: false,
  keepsExisting: false,
  endedLeases: "skip",
  rate: 0,
  unchangedSince: undefined,
  overwrites: false,
  asks: false,
};

interface Revert {
  readonly key: string;
  readonly isFolder: boolean;
  readonly revision: number;
  readonly keepsExisting: boolean;
}

interface Options {
  readonly connect: () => Promise<Connected<CtlClient>>;
  readonly mayWrite: boolean;
  /** Undefined if the page shows the cluster. */
  readonly stored: { readonly selection: Selection; readonly source: Source } | undefined;
  readonly encryption: Encryption;
  /** Aborted when the server is to stop. */
  readonly stop: AbortSignal;
}

/** A namespace of Kubernetes comes back with its objects, which are in many folders. */
const namespaceOf = ({ key, isFolder, keepsExisting }: Revert): string | undefined =>
  keepsExisting && !isFolder ? NAMESPACE_KEY.exec(key)?.[1] : undefined;

/** Returns a connection whose calls end with a signal. */
function abortable(connected: Connected<CtlClient>, signal: AbortSignal): Connected<CtlClient> {
  const { client } = connected;
  const parts: Omit<CtlClient, "kv" | "lease" | "setEndpoints"> = {
    endpoints: client.endpoints,
    call: (method, request, options) => client.call(method, request, { signal, ...options }),
    serverStream: (method, request, options) => client.serverStream(method, request, options),
    duplex: (method, options) => client.duplex(method, options),
    isStaleLogin: (error) => client.isStaleLogin(error),
    renewLogin: (logins) => client.renewLogin(logins),
    async [Symbol.asyncDispose]() {},
  };
  return { ...connected, client: parts as CtlClient };
}

export function changeCalls(context: CommandContext, { connect, mayWrite, stored, encryption, stop }: Options) {
  const { flags } = context;
  const requireWrite = (): void => {
    if (!mayWrite) throw new Error("nothing was changed: the page is read-only; start etcdctl ui with --write");
  };
  /** etcdctl refuses a flag that a variable sets too. */
  const given = (name: string): boolean => context.io.argv.some((word) => word.split("=")[0] === `--${name}`);
  const passed = (...names: string[]): string[] => names.filter(given).map((name) => `--${name}=${flags.string(name)}`);

  function momentWords(revision: number): string[] {
    if (!stored) return [`--rev=${revision}`];
    const { chain } = stored.source.about;
    const ofRepository = chain === undefined ? [] : [`--chain=${chain}`, ...passed("s3-endpoint", "identity")];
    return [`--from=${stored.selection.location}`, `--rev=${revision}`, ...ofRepository];
  }

  function revertWords(request: Revert, ...more: string[]): string[] {
    const { key, isFolder, revision, keepsExisting } = request;
    const options = ["revert", ...momentWords(revision), ...passed("encryption-config"), ...more];
    const namespace = namespaceOf(request);
    if (namespace) return [...options, `--namespace=${namespace}`];
    if (keepsExisting) options.push("--keep-existing");
    if (isFolder) options.push("--prefix");
    return [...options, ...(key.startsWith("-") ? ["--"] : []), fromBytes(keyOf(key))];
  }

  /** Runs the engine of `revert`, and returns what it prints. */
  async function run(request: Revert, given: Partial<ChangeOptions>, shared: Connected<CtlClient>) {
    const texts = { out: "", err: "" };
    const output = (name: "out" | "err"): Io["out"] => ({
      isTerminal: false,
      write(piece) {
        if (texts[name].length > OUTPUT_CHARS_MAX) return;
        texts[name] += typeof piece === "string" ? piece : fromBytes(piece);
        if (texts[name].length > OUTPUT_CHARS_MAX) texts[name] += "(the rest is left out)\n";
      },
    });
    const io: Io = { ...context.io, out: output("out"), err: output("err"), catchSignals: () => stop };
    const timeoutMs = flags.changed("command-timeout") ? shared.timeoutMs : BULK_TIMEOUT_MS;
    const connected = { ...shared, timeoutMs, printer: await openPrinter("simple", { ...io, hex: false }) };
    const { revision, keepsExisting, isFolder } = request;
    const changes = { ...CHANGE_DEFAULTS, keepsExisting, ...given };
    const report = (line: string): void => io.err.write(`${line}\n`);
    const kubernetes = { prefix: undefined, excluded: [], encryption, report };
    // The page goes on using its source.
    const openSource = stored && (async () => ({ ...stored.source, async [Symbol.asyncDispose]() {} }));
    const namespace = namespaceOf(request);
    const span = (isFolder ? prefixSpan : onlyKey)(keyOf(request.key));
    const common = { openSource, revision, changes };
    try {
      if (namespace)
        await rescue({ ...context, io }, connected, { ...common, ...kubernetes, namespace, object: undefined });
      else await revertKeys({ ...context, io }, connected, { ...common, span, kubernetes });
      return { ...texts, isDone: true };
    } catch (error) {
      return { ...texts, err: `${texts.err}Error: ${errorText(error)}\n`, isDone: false };
    }
  }

  return {
    /** Needs no cluster. */
    command(request: Revert) {
      // Without the password: the page may be on a shared screen.
      const [user] = flags.string("user").split(":");
      return shellCommand([
        ...programWords(context),
        ...(given("endpoints") ? [`--endpoints=${flags.list("endpoints").join(",")}`] : []),
        ...(given("user") ? [`--user=${user}`] : []),
        ...passed("cacert", "cert", "key", "password-file"),
        ...revertWords(request),
      ]);
    },

    async preview(request: Revert, signal: AbortSignal) {
      const connected = abortable(await connect(), signal);
      const key = keyOf(request.key);
      const { revision } = await currentHeader(context, connected, key.length > 0 ? key : Uint8Array.of(0));
      return { ...(await run(request, { isDryRun: true }, connected)), revision };
    },

    /** Goes on if the browser leaves, so the terminal gets the result too. Skips the keys that have changed since the preview. */
    async revert(request: Revert & { readonly previewRevision: number }) {
      requireWrite();
      const words = revertWords(request, "--yes", `--unchanged-since=${request.previewRevision}`);
      const result = await run(request, { unchangedSince: request.previewRevision }, await connect());
      context.io.err.write(`${shellCommand(["etcdctl", ...words])}\n${result.out}${result.err}`);
      return result;
    },

    /** Keeps the lease. Returns false if the key has changed since `modRevision`, which is 0 for a new key. */
    async put(request: { readonly key: string; readonly text: string; readonly modRevision: number }) {
      requireWrite();
      const { client, timeoutMs } = await connect();
      const key = keyOf(request.key);
      const txn = {
        compare: [compare(key, "mod", "=", request.modRevision)],
        success: [putOp(key, request.text, { ignoreLease: request.modRevision > 0 })],
      };
      const { succeeded } = await client.call(KV.methods.txn, txn, { timeoutMs });
      return succeeded;
    },
  };
}
