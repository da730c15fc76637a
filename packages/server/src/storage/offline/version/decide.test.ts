import { expect, it } from "vitest";
import { V3_5 } from "../../members/version.ts";
import { decideMigration } from "./decide.ts";

const WITHOUT_WAL = { storageVersion: V3_5, walDir: "wal", state: undefined };

it("decideMigration() changes no version without the WAL, even with force", () => {
  expect(decideMigration(WITHOUT_WAL, { target: { major: 3, minor: 6 }, force: true }).action).toBe("fail");
});

it("decideMigration() asks for the WAL also at the target version, because obstacles may remain", () => {
  expect(decideMigration(WITHOUT_WAL, { target: V3_5, force: false })).toMatchObject({ action: "fail" });
  expect(decideMigration(WITHOUT_WAL, { target: V3_5, force: true })).toEqual({
    action: "none",
    unchecked: expect.stringContaining("--wal-dir"),
  });
});
