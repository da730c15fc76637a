import { badArgs, encryptionFlag, flag, toBytes } from "@etcd-ts/cli";
import { metricsFlag } from "../../members/member-metrics.ts";
import { command } from "../../context.ts";
import { fromFlags, selectedSource } from "../../sources/flags.ts";

const PORT_MAX = 65_535;

export const ui = () =>
  command("ui", "[options] [prefix]")
    .prints("result")
    .group("Keys", 9)
    .readsOnly() // It asks for permission itself, before a change.
    .summary("Browse keys, their past and the cluster in a web page")
    .descriptionLines(
      "Serves one page on 127.0.0.1 until it is interrupted, and prints its",
      "address. The address holds a random token: anyone on this machine who",
      "knows it has your access to the cluster. From another machine, forward",
      "the port with ssh -L. Without --write, the page changes nothing.",
    )
    .examples("etcdctl ui", "etcdctl ui /config/ --write", "etcdctl ui --from=/backup/etcd --port=8379")
    .completes("key")
    .extra()
    .flags(
      flag.uint("port", "port on 127.0.0.1; 0 means any free one"),
      flag.bool("write", "let the page change keys under the prefix, and bring keys back"),
      flag.int64("rev", "open the page at this revision; with --from, also omit later ones"),
      ...fromFlags("show this snapshot, data directory or backup repository instead of the cluster"),
      flag.string("separator", "separator that ends a key prefix", { default: "/" }),
      encryptionFlag(),
      metricsFlag(),
    )
    .run(async (context, [prefix = "", ...surplus]) => {
      const { flags } = context;
      if (surplus.length > 0) throw badArgs("ui takes at most one prefix");
      if (flags.number("port") > PORT_MAX) throw badArgs(`--port must be at most ${PORT_MAX}`);
      if (flags.string("separator") === "") throw badArgs("--separator must not be empty");
      const selection = selectedSource(context);
      const { serve } = await import("./serve.ts");
      await serve(context, {
        root: toBytes(prefix),
        separator: toBytes(flags.string("separator")),
        port: flags.number("port"),
        mayWrite: flags.bool("write"),
        selection,
        revision: selection ? 0 : Math.max(flags.number("rev"), 0),
        encryptionConfig: flags.string("encryption-config"),
      });
    });
