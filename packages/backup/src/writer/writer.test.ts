import fs from "node:fs";
import { afterEach, expect, it, vi } from "vitest";
import { DAY_MS, HOUR_MS, Repository, readCatalog } from "../index.ts";
import { stageFolder } from "../testing/stage.ts";
import { newFigures } from "./figures.ts";
import { FakeCluster } from "./testing/cluster.ts";
import { writeBackup } from "./writer.ts";

afterEach(() => void vi.restoreAllMocks());

const backUpOnce = ({ cluster }: FakeCluster, repository: Repository) =>
  writeBackup({
    cluster,
    repository,
    baseIntervalMs: DAY_MS,
    hashIntervalMs: HOUR_MS,
    intervalMs: 0,
    isOnce: true,
    isStandby: false,
    retention: undefined,
    verification: undefined,
    stop: new AbortController().signal,
    figures: newFigures(),
    log() {},
    warn() {},
  });

it("a backup that starts again stays with its cluster while only an empty member answers", async () => {
  vi.spyOn(fs, "fsync").mockImplementation((_, done) => done(null));
  const repository = await Repository.openForWriting({ location: stageFolder() }, { recipients: [], identityFile: "" });
  const own = new FakeCluster();
  own.change("a");
  expect(await backUpOnce(own, repository)).toEqual({ revision: 2, hasBase: true });
  const { spans } = await readCatalog(repository);

  const empty = new FakeCluster();
  empty.clusterId = 2n;
  await expect(backUpOnce(empty, repository)).rejects.toThrow("no endpoint answers for cluster 1");
  expect((await readCatalog(repository)).spans).toEqual(spans);
});
