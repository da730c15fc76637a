// Edits a value in the user's editor, and writes it only if the key is still as it was read.
import { once } from "node:events";
import {
  badArgs,
  type Colors,
  diff,
  diffText,
  ERROR,
  ExitError,
  flag,
  fromBytes,
  hex16,
  onlyArgument,
  openColors,
  quote,
  shellCommand,
  toBytes,
} from "@etcd-ts/cli";
import { compare, deleteOp } from "@etcd-ts/client";
import { type Init, type KeyValue, KV, PutResponse, type TxnRequest } from "@etcd-ts/client/wire";
import { canAsk, isConfirmed, shouldConfirm } from "../../args/confirm.ts";
import { requireNotBoth } from "../../args/keys.ts";
import { explainSilence } from "../../sources/cluster-keys.ts";
import { type CommandContext, command } from "../../context.ts";
import { errorText, isDenied, isTransient } from "../../errors.ts";
import { Draft, type DraftText, editorOf, isJson, readDraft, readKeptDraft, withoutAdditions } from "./draft.ts";
import { asStored, EXACT, forEditing } from "./layout.ts";

const NOTHING = new Uint8Array(0);
/** No person saves a file sooner. */
const HASTY_MS = 1_000;

export const edit = () =>
  command("edit", "[options] <key>")
    .group("Keys", 4)
    .summary("Edit the value of a key in an editor")
    .descriptionLines(
      "Opens $VISUAL, $EDITOR or vi, shows the difference, and writes the value if",
      "nobody has changed the key meanwhile. The key keeps its lease. If the write",
      "fails, your text stays in a file.",
    )
    .examples("etcdctl edit /config/app", "EDITOR='code --wait' etcdctl edit /config/app")
    .flags(
      flag.bool("yes", "do not ask before writing"),
      flag.bool("raw", "write the file as it is saved: even if empty, and with line ends that the editor has added"),
      flag.bool("indent", "show JSON that is stored on one line with indentation, and store it on one line again"),
      flag.string("resume", "start from the draft that an earlier edit has left in this file; does not merge", {
        isPath: true,
        needsValue: true,
      }),
    )
    .completes("key")
    .extra()
    .run(async (context, args) => {
      const { flags, io } = context;
      const name = onlyArgument(args, "edit takes one key");
      if (name === "") throw badArgs("the key must not be empty");
      requireNotBoth(flags.bool("indent"), flags.bool("raw"), "--indent and --raw");
      const resume = flags.string("resume");
      await editKey(context, {
        name,
        editor: editorOf(io),
        isRaw: flags.bool("raw"),
        indents: flags.bool("indent"),
        resumed: resume === "" ? undefined : readKeptDraft(resume),
        isForced: flags.bool("yes"),
      });
    });

interface EditOptions {
  readonly name: string;
  readonly editor: string;
  readonly isRaw: boolean;
  readonly indents: boolean;
  readonly resumed: DraftText | undefined;
  /** A resumed text may replace a value that has changed since, even if nobody can be asked. */
  readonly isForced: boolean;
}

const isSame = (a: Uint8Array, b: Uint8Array): boolean => Buffer.compare(a, b) === 0;
const isText = (value: Uint8Array): boolean => diff(value, value) !== undefined;
const unwritten = (reason: string, cause?: unknown) =>
  new ExitError(ERROR, `nothing was changed: ${reason}`, { cause });

async function editKey(
  context: CommandContext,
  { name, editor, isRaw, indents, resumed, isForced }: EditOptions,
): Promise<void> {
  const { flags, io } = context;
  const key = toBytes(name);
  const stored = await readForEditing(context, key);
  const before = stored?.value ?? NOTHING;
  if (!stored) io.err.write(`${quote(key)} does not exist; saving the file creates the key.\n`);
  // Ctrl-C in the editor reaches this process too, which must outlive it.
  const interrupted = io.catchSignals();
  const base = resumed?.base ?? before;
  const lease = stored?.lease ?? resumed?.lease ?? 0n;
  const editing = indents ? forEditing(fromBytes(base)) : undefined;
  const layout = editing && editing.layout.kind !== "crlf" ? editing.layout : EXACT;
  const shown = editing && layout !== EXACT ? toBytes(editing.text) : before;
  const draft = new Draft(name, { text: resumed?.text ?? shown, base, lease });
  const startMs = io.now();
  const problem = await draft.edit(io, editor);
  const saved = readDraft(draft.file);
  const value = isRaw ? saved : toBytes(asStored(fromBytes(withoutAdditions(saved, shown)), layout));
  if (isSame(value, before) || (value.length === 0 && !isRaw)) {
    draft.remove();
    if (problem) throw unwritten(problem);
    if (!isSame(value, before)) throw unwritten("the file was saved empty; --raw writes an empty value");
    const isHasty = io.input.isTerminal && io.now() - startMs < HASTY_MS;
    const hint = isHasty ? " If the editor is still open, it needs a flag such as --wait in $EDITOR." : "";
    const isTrimmed = !isSame(saved, shown) && !isSame(saved, Buffer.concat([shown, toBytes("\n")]));
    return io.err.write(`Nothing was changed.${isTrimmed ? " To change only line ends, use --raw." : hint}\n`);
  }
  try {
    if (problem) throw unwritten(problem);
    if (interrupted.aborted && interrupted.reason !== "SIGINT") throw unwritten(`received ${interrupted.reason}`);
    if (!isRaw && !isText(value)) throw unwritten("the file is not text in UTF-8; --raw writes it as it is");
    if (!isSame(base, before)) {
      await printOtherChange(context, base, before);
      if (!isForced && !canAsk(io))
        throw unwritten("--resume does not merge; add that change to your text, and use --yes");
      io.err.write("Your text replaces the value as it is now:\n");
    }
    const out = (await context.printer()).isForPeople ? io.out : io.err;
    out.write(changeText(before, value, await openColors(flags.string("color"), out.isTerminal, io.env)));
    if (isJson(before) && !isJson(value))
      io.err.write("Warning: the old value is valid JSON, and the new one is not.\n");
    const isDetached = !stored && lease !== 0n && (await hasEnded(context, lease));
    if (isDetached) {
      io.err.write(`Warning: the lease ${hex16(lease)} has ended. Without a lease, the key will never expire.\n`);
      if (!isForced && !canAsk(io)) throw unwritten("to write the key without a lease, use --yes");
    }
    const question = `Write ${quote(key)}${isDetached ? " without a lease" : ""}?`;
    if (shouldConfirm(context) && !(await asks(context, question))) throw unwritten("not confirmed");
    await write(context, { key, value, stored, lease: stored || isDetached ? 0n : lease });
  } catch (error) {
    const again = shellCommand(["--resume", draft.file]);
    const text = `${errorText(error)}; your text is kept: to go on, repeat the command with ${again}`;
    throw new ExitError(error instanceof ExitError ? error.exitCode : ERROR, text, { cause: error });
  }
  draft.remove();
}

/** Returns the key, if it exists. Fails now, and not after the user's work, if it cannot be edited. */
async function readForEditing(context: CommandContext, key: Uint8Array): Promise<KeyValue | undefined> {
  await using connected = await context.connect({ isProbe: true });
  const { client, printer, timeoutMs } = connected;
  printer.require("put");
  const failure = (verb: string) => (error: unknown) => {
    if (!isDenied(error)) throw explainSilence(error, connected);
    throw new ExitError(ERROR, `permission denied: this user may not ${verb} ${quote(key)}`, { cause: error });
  };
  const [stored] = (await client.call(KV.methods.range, { key }, { timeoutMs }).catch(failure("read"))).kvs;
  const value = stored?.value ?? NOTHING;
  const { readKubernetes } = await import("@etcd-ts/kubernetes");
  // Other programs use /registry/ too, and store manifests. Only the API server encrypts, and gives an object its uid.
  const object = readKubernetes(value);
  if (typeof object === "string" || (object && (!isJson(value) || Object(object["metadata"]).uid))) {
    throw unwritten(`${quote(key)} is a Kubernetes object; change it through the API server, with kubectl edit`);
  }
  if (!isText(value)) {
    throw unwritten(`the value of ${quote(key)} is not text, so an editor would damage it; use export and import`);
  }
  // etcd checks the permissions for both branches, so this never deletes.
  const rehearsal = { compare: [compare(key, "mod", "<", 0)], success: [deleteOp(key)] };
  await client.call(KV.methods.txn, rehearsal, { timeoutMs }).catch(failure("write"));
  return stored;
}

async function hasEnded(context: CommandContext, id: bigint): Promise<boolean> {
  await using connected = await context.connect({ isProbe: true });
  return await (await import("@etcd-ts/undo")).hasEnded(connected, id);
}

/** Returns all lines that differ. */
function changeText(before: Uint8Array, after: Uint8Array, colors: Colors): string {
  const lines = diff(before, after);
  if (!lines) return `  (${before.length} bytes before, ${after.length} bytes after)\n`;
  return lines.map((line) => diffText([line], colors)).join("") || "  (only the last newline differs)\n";
}

async function printOtherChange({ flags, io }: CommandContext, base: Uint8Array, now: Uint8Array): Promise<void> {
  const colors = await openColors(flags.string("color"), io.err.isTerminal, io.env);
  io.err.write(`Someone else has changed this since your edit began:\n${changeText(base, now, colors)}`);
}

/** Like `isConfirmed`, while signals are caught: a blocking read would not notice Ctrl-C. */
function asks(context: CommandContext, question: string): Promise<boolean> {
  const { io } = context;
  const interrupted = once(io.catchSignals(), "abort").then(() => undefined);
  const readLine = async (): Promise<string> => {
    const line = io.input.lines()[Symbol.asyncIterator]().next();
    const answer = await Promise.race([line, interrupted]);
    if (answer && !answer.done) return answer.value;
    io.err.write("\n");
    return "";
  };
  return isConfirmed({ ...context, io: { ...io, input: { ...io.input, readLine } } }, question);
}

interface Change {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
  readonly stored: KeyValue | undefined;
  /** For a key that does not exist. */
  readonly lease: bigint;
}

async function write(context: CommandContext, { key, value, stored, lease }: Change): Promise<void> {
  // The first connection and its token may not have lasted through the edit.
  await using connected = await context.connect({ isProbe: true });
  const { client, printer, timeoutMs } = connected;
  const request: Init<TxnRequest> = {
    compare: [compare(key, "mod", "=", stored?.modRevision ?? 0)],
    success: [{ request: { kind: "requestPut", value: { key, value, lease, ignoreLease: stored !== undefined } } }],
    failure: [{ request: { kind: "requestRange", value: { key } } }],
  };
  const { header, succeeded, responses } = await client.call(KV.methods.txn, request, { timeoutMs }).catch((error) => {
    const reason = errorText(explainSilence(error, connected));
    throw isTransient(error)
      ? new ExitError(ERROR, `the value may or may not have been written: ${reason}`, { cause: error })
      : unwritten(reason, error);
  });
  const response = responses[0]?.response;
  const now = response?.kind === "responseRange" ? response.value.kvs[0] : undefined;
  if (succeeded || (now && isSame(now.value, value))) return printer.print("put", PutResponse.create({ header }));
  if (!now) throw unwritten(`${quote(key)} was deleted meanwhile${stored?.lease ? ", or its lease has ended" : ""}`);
  const before = stored?.value ?? NOTHING;
  if (!isSame(before, now.value)) await printOtherChange(context, before, now.value);
  throw unwritten(`${quote(key)} was written meanwhile, at revision ${now.modRevision}`);
}
