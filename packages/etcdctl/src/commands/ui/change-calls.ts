// The calls with which the page changes keys. "Bring back" runs the very command line that it shows.
import { fromBytes, type Io, shellCommand } from "@etcd-ts/cli";
import { DEFAULT_PREFIX } from "@etcd-ts/kubernetes";
import { compare, putOp } from "@etcd-ts/client";
import { KV } from "@etcd-ts/client/wire";
import { currentHeader } from "../../bulk/listing.ts";
import { makeContext } from "../../connect/make-context.ts";
import type { CommandContext, Connected, CtlClient } from "../../context.ts";
import { programWords } from "../../contexts/apply.ts";
import { runCli } from "../../run.ts";
import type { FileSource } from "./file-source.ts";
import { keyOf } from "./key-calls.ts";
import { abortable } from "./live-source.ts";

/** Of each of a command's two outputs, the page gets this much. */
const OUTPUT_CHARS_MAX = 100_000;
const NAMESPACE_KEY = new RegExp(`^${DEFAULT_PREFIX}/namespaces/([a-z\\d-]+)$`);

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
  readonly file: FileSource | undefined;
  /** Aborted when the server is to stop. */
  readonly stop: AbortSignal;
}

export function changeCalls(context: CommandContext, { connect, mayWrite, file, stop }: Options) {
  const { flags } = context;
  const requireWrite = (): void => {
    if (!mayWrite) throw new Error("nothing was changed: the page is read-only; start etcdctl ui with --write");
  };
  /** etcdctl refuses a flag that a variable sets too. */
  const given = (name: string): boolean => context.io.argv.some((word) => word.split("=")[0] === `--${name}`);
  const passed = (...names: string[]): string[] => names.filter(given).map((name) => `--${name}=${flags.string(name)}`);

  function momentWords(revision: number): string[] {
    if (!file) return [`--rev=${revision}`];
    const from = `--from=${file.title}`;
    if (file.chain !== undefined) {
      return [from, `--rev=${revision}`, `--chain=${file.chain}`, ...passed("s3-endpoint", "identity")];
    }
    if (file.title === "-") throw new Error("revert cannot read standard input again: save the snapshot to a file");
    if (revision === file.revision) return [from];
    throw new Error(`revert takes only the latest keys of a snapshot, which are those of revision ${file.revision}`);
  }

  function revertWords({ key, isFolder, revision, keepsExisting }: Revert, ...more: string[]): string[] {
    const options = ["revert", ...momentWords(revision), ...passed("encryption-config"), ...more];
    // A namespace of Kubernetes comes back with its objects, which are in many folders.
    const namespace = keepsExisting && !isFolder && NAMESPACE_KEY.exec(key)?.[1];
    if (namespace) return [...options, `--namespace=${namespace}`];
    if (keepsExisting) options.push("--keep-existing");
    if (isFolder) options.push("--prefix");
    return [...options, ...(key.startsWith("-") ? ["--"] : []), fromBytes(keyOf(key))];
  }

  /** Runs a command line in this process, with its connection, and returns what it prints. */
  async function run(argv: readonly string[], connected: Connected<CtlClient>) {
    const texts = { out: "", err: "" };
    const output = (name: "out" | "err"): Io["out"] => ({
      isTerminal: false,
      write(piece) {
        if (texts[name].length > OUTPUT_CHARS_MAX) return;
        texts[name] += typeof piece === "string" ? piece : fromBytes(piece);
        if (texts[name].length > OUTPUT_CHARS_MAX) texts[name] += "(the rest is left out)\n";
      },
    });
    const io: Io = { ...context.io, argv, out: output("out"), err: output("err"), catchSignals: () => stop };
    const code = await runCli(io, (...args) => {
      const own = makeContext(...args);
      const shared = async () => ({ ...connected, printer: await own.printer(), async [Symbol.asyncDispose]() {} });
      return { ...own, savedContext: context.savedContext, connect: shared, connectFully: shared };
    });
    // etcdutl writes to the terminal.
    if (code !== 0 && texts.err === "") texts.err = "The source could not be read; the terminal shows why.";
    return { ...texts, isDone: code === 0 };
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
      return { ...(await run(revertWords(request, "--dry-run"), connected)), revision };
    },

    /** Goes on if the browser leaves, so the terminal gets the result too. Skips the keys that have changed since the preview. */
    async revert(request: Revert & { readonly previewRevision: number }) {
      requireWrite();
      const words = revertWords(request, "--yes", `--unchanged-since=${request.previewRevision}`);
      const result = await run(words, await connect());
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
