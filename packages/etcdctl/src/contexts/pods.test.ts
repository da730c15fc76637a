// Flags and contexts with endpoints that name pods. kubectl is a script that only shows its configuration.
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { Flags } from "@etcd-ts/cli";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { makeContext } from "../connect/make-context.ts";
import type { CommandContext } from "../context.ts";
import { etcdctl as program } from "../program.ts";
import { etcdctl, fakeIo } from "../testing/harness.ts";
import { programWords } from "./apply.ts";

const KUBECTL = `#!/bin/sh
case $1 in --context=*) CURRENT=\${1#*=} ;; esac
printf '{"contexts":[{"name":"%s","context":{}}],"clusters":[{"cluster":{"server":"%s"}}]}' $CURRENT \${SERVER:-https://\${CURRENT%-viewer}}`;

describe.skipIf(process.platform === "win32")("with endpoints that name pods", () => {
  const folder = fs.mkdtempSync(path.join(os.tmpdir(), "pod-contexts-"));
  const env = { PATH: folder, HOME: folder, CURRENT: "east" };
  beforeAll(async () => {
    fs.writeFileSync(`${folder}/kubectl`, KUBECTL, { mode: 0o755 });
    fs.writeFileSync(`${folder}/password`, "secret");
    const login = `--user=root --password-file=${folder}/password`;
    for (const line of [`add prod -n shop ${login} --protected`, "add look -n look --read-only"])
      await etcdctl(["context", ...line.split(" "), "--endpoints=statefulset/etcd"], { env });
    await etcdctl(["context", "use", "prod"], { env });
  });
  afterAll(() => fs.rmSync(folder, { recursive: true }));

  function contextOf(line: string, variables: Record<string, string> = {}): CommandContext {
    const { command, rest } = program().resolve(line.split(" "));
    command.readFlags(rest);
    const context = makeContext(command, new Flags(command), fakeIo([], { env: { ...env, ...variables } }, [], [], []));
    context.savedContext();
    return context;
  }

  it.each<[string, Record<string, string>, string, string]>([
    ["put", { CURRENT: "west" }, "root", "prod (statefulset/etcd) is protected"],
    ["put --endpoints=sts/etcd -n shop", {}, "root", "is protected"],
    ["put --endpoints=pod/etcd-1 --namespace shop --kube-context east-viewer", {}, "root", "is protected"],
    ["put --endpoints=sts/etcd -n shop", { CURRENT: "west" }, "", "permitted"],
    ["put --endpoints=sts/etcd", {}, "", "permitted"],
    ["put -n other", {}, "", "permitted"],
    ["put --context=prod --endpoints=sts/etcd --kube-context=west", {}, "", "permitted"],
    ["put -n other --confirm=prod", {}, "", "--confirm=prod is set, but"],
    ["put -n look", {}, "", "look (statefulset/etcd) is read-only"],
  ])("%s with %j has the login %j, and its change is: %s", async (line, variables, user, outcome) => {
    const context = contextOf(line, variables);
    expect(context.flags.string("user")).toBe(user);
    expect(context.flags.changed("password-file")).toBe(user !== "");
    expect(await context.permitChange().then(() => "permitted", String)).toContain(outcome);
  });

  it.each<[string, Record<string, string>, string]>([
    ["get", { SERVER: "https://other" }, "east now leads to https://other"],
    ["get", { ETCDCTL_KUBE_NAMESPACE: "other" }, "unset ETCDCTL_KUBE_NAMESPACE"],
    ["del --endpoints=a:2379 -n shop", {}, "is only for --endpoints statefulset/NAME"],
    ["get --endpoints=sts/etcd,a:2379", {}, "cannot be mixed with pods"],
    ["get --endpoints=pod/--all", {}, "does not have the form"],
    ["get", { PATH: "/nonexistent" }, "kubectl is not installed"],
  ])("%s with %j is refused: %s", (line, variables, error) => {
    expect(() => contextOf(line, variables)).toThrow(error);
  });

  it("a printed command has the typed form, and the namespace and context in use", () => {
    expect(programWords(contextOf("doctor --context= --endpoints=sts/etcd")).join(" ")).toBe(
      "etcdctl --context= --endpoints=sts/etcd --kube-namespace=default --kube-context=east",
    );
  });

  it("revert keeps -n for itself, and takes it from no context or variable", () => {
    const namespacesOf = ({ flags }: CommandContext) => [flags.string("namespace"), flags.string("kube-namespace")];
    expect(namespacesOf(contextOf("revert -n app"))).toEqual(["app", "shop"]);
    expect(namespacesOf(contextOf("revert", { ETCDCTL_NAMESPACE: "app" }))).toEqual(["", "shop"]);
  });

  it.each(["-n other", "--namespace=other", "--kube-context west"])(
    "lock does not take %s away from its command",
    async (flag) => {
      const argv = `--context= --endpoints=sts/etcd -n shop lock deploy helm uninstall app ${flag}`.split(" ");
      const err = expect.stringContaining("lock NAME -- COMMAND");
      expect(await etcdctl(argv, { env })).toMatchObject({ exit: 128, err });
    },
  );

  it("other endpoints need no kubectl, even if the current context names pods", () => {
    expect(contextOf("get --endpoints=a:2379", { PATH: "/nonexistent" }).kubeScope()).toBeUndefined();
  });
});
