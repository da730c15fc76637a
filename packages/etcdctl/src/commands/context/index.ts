import { badArgs, flag, onlyArgument, terminalText } from "@etcd-ts/cli";
import { applyEnvironment } from "../../connect/settings.ts";
import { command } from "../../context.ts";
import { contextNamed, contextsPath, readContexts } from "../../contexts/file.ts";
import { contextAdd } from "./add.ts";

export const context = () =>
  command("context", "<subcommand>")
    .group("Cluster", 1)
    .summary("Save connection settings, and switch between clusters")
    .examples("etcdctl context add k8s --from=kubeadm", "etcdctl context use k8s", "etcdctl --context=prod get foo")
    .extra()
    .subcommands(contextAdd(), contextUse(), contextList(), contextRemove());

const contextUse = () =>
  command("use", "<name>")
    .prints("report")
    .summary("Use a context whenever --context is not set")
    .examples("etcdctl context use prod", "etcdctl context use --none")
    .completes("context")
    .flags(flag.bool("none", "use no context"))
    .run(async ({ flags, io }, args) => {
      if (args.length !== (flags.bool("none") ? 0 : 1)) throw badArgs("context use takes either one name or --none");
      const [name] = args;
      const { changeContexts } = await import("../../contexts/change.ts");
      await changeContexts(io.env, (before) => {
        if (name !== undefined) contextNamed(before, name);
        return { ...before, current: name };
      });
      io.out.write(name === undefined ? "Using no context\n" : `Using the context ${terminalText(name)}\n`);
      const chosen = io.env["ETCDCTL_CONTEXT"];
      if (chosen && chosen !== name) io.err.write("Warning: ETCDCTL_CONTEXT chooses another one in this shell\n");
    });

const contextList = () =>
  command("list")
    .summary("List the contexts, with a star at the current one")
    .examples("etcdctl context list", "etcdctl context list -w json")
    .run(async ({ command: self, flags, io, printer: openPrinter }, args) => {
      if (args.length > 0) throw badArgs("context list takes no arguments");
      applyEnvironment(self, flags, io);
      const { current, byName } = readContexts(contextsPath(io.env));
      const used = flags.changed("context") ? flags.string("context") : current;
      if (used && !byName.has(used))
        io.err.write(`Warning: the chosen context "${terminalText(used)}" does not exist\n`);
      const listed = [...byName].map(([name, saved]) => ({
        ...{ name, current: name === used, access: "read-write" },
        ...saved,
      }));
      const printer = await openPrinter();
      if (!printer.isForPeople) return printer.print("report", { text: "", json: { contexts: listed } });
      const rows = listed.map(({ name, current: isUsed, access, endpoints, user = "" }) =>
        [`${name}${isUsed ? " *" : ""}`, endpoints.join(","), user, access].map((cell) => terminalText(cell)),
      );
      if (!printer.isTable) return io.out.write(rows.map((row) => `${row.join(", ")}\n`).join(""));
      const { renderTable } = await import("@etcd-ts/cli/table");
      io.out.write(renderTable({ header: ["name", "endpoints", "user", "access"], rows }, { columns: io.out.columns }));
    });

const contextRemove = () =>
  command("remove", "<name>")
    .prints("report")
    .summary("Remove a context, but not its certificate files")
    .examples("etcdctl context remove staging")
    .completes("context")
    .run(async ({ io }, args) => {
      const name = onlyArgument(args, "context remove takes one name");
      let wasCurrent = false;
      const { changeContexts } = await import("../../contexts/change.ts");
      await changeContexts(io.env, (before) => {
        contextNamed(before, name);
        wasCurrent = before.current === name;
        const byName = new Map([...before.byName].filter(([other]) => other !== name));
        return { current: wasCurrent ? undefined : before.current, byName };
      });
      io.out.write(`Context ${terminalText(name)} removed${wasCurrent ? "; using no context" : ""}\n`);
    });
