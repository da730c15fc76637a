/** The page of `etcdctl ui` over TLS, for a user who logs in by a certificate and has few rights. */
import path from "node:path";
import { expect, test } from "vitest";
import { Authority } from "../harness/certificates.ts";
import { ctl } from "../harness/cluster.ts";
import { freePort, Member, must, ourBin, realBin, temporaryFolder } from "../harness/processes.ts";
import { hasBrowser, openPage, shows, startUi } from "../harness/web-page.ts";

test.skipIf(!hasBrowser)(
  "a user changes and restores their own keys, and a backup's other keys are not called deleted",
  async () => {
    using folder = temporaryFolder("ui-rights");
    const authority = await Authority.create(folder.path);
    const [server, own] = [await authority.issue("server", "server"), await authority.issue("app", "app")];
    const [clientPort, url] = [await freePort(), `https://127.0.0.1:${await freePort()}`];
    await using member = await Member.start({
      bin: realBin ?? ourBin,
      dataDir: path.join(folder.path, "data"),
      clientPort,
      flags: [
        ...[`--listen-client-urls=http://127.0.0.1:${clientPort},${url}`, `--advertise-client-urls=${url}`],
        ...[`--cert-file=${server.certFile}`, `--key-file=${server.keyFile}`, `--trusted-ca-file=${authority.caFile}`],
        ...["--client-cert-auth", "--bcrypt-cost=4"],
      ],
    });
    const backUp = `backup run ${path.join(folder.path, "backup")} --once`;
    for (const line of [
      ...["/app/a", "/app/old/1", "/app/old/2", "/other/b", "/other/c", "/top", "/web/d"].map(
        (key) => `put ${key} value`,
      ),
      ...[backUp, "del --prefix /app/old/", "del /other/c", backUp, "del /web/d"],
      ...["role add app", "user add app --no-password", "user grant-role app app"],
      ...["readwrite /app/", "read /web/"].map((right) => `role grant-permission app ${right} --prefix`),
      ...["user add root:pw", "user grant-role root root", "auth enable"],
    ]) {
      await ctl(member, ...line.split(" "));
    }
    const login = [
      `--endpoints=${url}`,
      `--cacert=${authority.caFile}`,
      `--cert=${own.certFile}`,
      `--key=${own.keyFile}`,
    ];
    const keys = () => must("etcdctl", [...login, "get", "--prefix", "/app/", "--keys-only"]);
    {
      await using ui = await startUi(folder.path, ...login, "--write");
      await using view = await openPage(`${ui.url}#/time`);
      const { page, region, click } = view;
      await shows(page.getByRole("banner"), "may read only the keys under /app/ and the keys under /web/");
      await region("Deletions").getByRole("link", { name: "key /web/d" }).click();
      expect(await region("Deletions").textContent()).not.toContain("/other/");
      await click("Bring back…");
      await shows(region("Bring back"), /cannot write \/web\/d.*permission denied/);
      await region("Deletions").getByRole("link", { name: "2 keys under /app/old/" }).click();
      await click("Bring back…");
      await shows(region("Bring back"), `etcdctl ${login.join(" ")} revert --deletion=9`);
      await click("Make these changes");
      await shows(region("Bring back"), "2 restored");

      await page.goto(`${ui.url}#/keys?folder=/app/old/`);
      await click("Delete folder…");
      await click("Delete these keys");
      await shows(region("Your changes"), "Deleted 2 keys under /app/old/");
      expect(await keys()).toBe("/app/a\n\n");
      await click("Undo");
      await shows(region("Your changes"), "Undone");
      expect(await keys()).toBe("/app/a\n\n/app/old/1\n\n/app/old/2\n\n");
      const refused = await ui.call("change", { action: "rename", key: "/app/a", to: "/web/a", revision: 2 });
      expect(refused.text).toContain("permission denied");

      await page.goto(`${ui.url}#/cluster`);
      await shows(region("Findings"), "Checked at");
      await click("Measure");
      await shows(region("Space"), "Largest keys");
    }
    await using ui = await startUi(folder.path, ...login, `--from=${path.join(folder.path, "backup")}`, "--write");
    await using view = await openPage(`${ui.url}#/time?folder=/`);
    const { page, region, row, selection } = view;
    await shows(page.getByRole("banner"), /compare with the live cluster.*Other keys are not compared/);
    await shows(row("/web/"), "deleted");
    expect([await row("/other/").textContent(), await row("/top").textContent()]).toEqual(["other/1", "top"]);
    await shows(selection, "/app/old/1added/app/old/2added/web/ddeleted3 keys in all.Keys that this user may not read");
    await shows(region("Deletions"), /\/other\/c1 missing at the end of the backup.*\/app\/old\/all are back/);
    await row("/other/").click();
    await row("/other/b").click();
    await shows(selection.locator(".value"), "value");
    expect(await selection.textContent()).not.toContain("deleted");
  },
);
