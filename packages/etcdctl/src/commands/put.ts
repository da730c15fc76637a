import { badArgs, type Flags, flag, toBytes } from "@etcd-ts/cli";
import { type Init, KV, type PutRequest } from "@etcd-ts/client/wire";
import { canAsk } from "../args/confirm.ts";
import { command } from "../context.ts";
import { parseLeaseId } from "../args/lease-id.ts";

export const put = () =>
  command("put", "[options] <key> <value> (<value> can also be given from stdin)")
    .prints((flags) => (flags.bool("prev-kv") ? "result" : "report"))
    .group("Keys", 3)
    .suggestedFor("set")
    .summary("Put a key")
    .description(
      "A value that begins with '-' must follow '--', or it is read as a flag.\nWithout a value argument, the value is read from standard input.",
    )
    .examples(
      "etcdctl put foo bar",
      "etcdctl put foo < file",
      "etcdctl put foo -- -7",
      "etcdctl put foo bar --lease=694d81417ca7d303",
    )
    .completes("key")
    .flags(
      flag.string("lease", "attach the key to this lease (hexadecimal ID)", { default: "0" }),
      flag.bool("prev-kv", "print the replaced key-value pair"),
      flag.bool("ignore-value", "keep the current value"),
      flag.bool("ignore-lease", "keep the current lease"),
    )
    .run(async (context, args) => {
      const { flags, io } = context;
      const request = await putRequest(flags, args, () => {
        if (canAsk(io)) io.err.write("Type the value, then Ctrl-D:\n");
        return io.input.readAll();
      });
      await using connected = await context.connect();
      const { client, printer, timeoutMs } = connected;
      printer.print("put", await client.call(KV.methods.put, request, { timeoutMs }));
    });

/**
 * Returns the request for the arguments and flags of `put`.
 * @param readValue reads the value if it is not an argument
 * @throws ExitError
 */
export async function putRequest(
  flags: Flags,
  args: readonly string[],
  readValue?: () => Promise<Uint8Array>,
): Promise<Init<PutRequest>> {
  const [key, argument] = args;
  const missing = badArgs("put command needs 1 argument and input from stdin or 2 arguments");
  if (key === undefined) throw missing;
  // Neither an empty "$FLAGS" nor the word in `--prev-kv true` is a part of the value.
  if (args.some((word, i) => i >= 2 && word !== "" && !flags.isStrayTrue(i))) {
    // The message repeats no argument, because the value may be a secret.
    throw badArgs(
      `put takes a key and one value, but got ${args.length} arguments: use quotes, as in put key "two words", or = after a flag, as in --prev-kv=false`,
    );
  }
  const ignoreValue = flags.bool("ignore-value");
  if (ignoreValue && argument !== undefined) {
    throw badArgs("put command needs only 1 argument when 'ignore-value' is set");
  }
  let value: Uint8Array = new Uint8Array(0);
  if (argument !== undefined) value = toBytes(argument);
  else if (!ignoreValue) {
    value = (await readValue?.()) ?? value;
    if (value.length === 0) throw missing;
  }
  return {
    key: toBytes(key),
    value,
    lease: parseLeaseId(flags.string("lease"), "lease ID"),
    prevKv: flags.bool("prev-kv"),
    ignoreValue,
    ignoreLease: flags.bool("ignore-lease"),
  };
}
