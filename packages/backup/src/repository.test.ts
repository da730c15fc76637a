import { expect, it } from "vitest";
import { looksRemote, Repository } from "./repository.ts";

it.each(["s3:http://127.0.0.1:9/bucket/x", "s3:bucket/x", "S3:/bucket/x"])("%s is no directory", async (location) => {
  const problem = `a repository is a directory or s3://BUCKET/FOLDER, not "${location}"`;
  await expect(Repository.open({ location })).rejects.toThrow(problem);
});

it.each(["root@host:/etcd", "root@host:etcd", "host:/etcd", "sftp:host:etcd", "[::1]:~/etcd"])(
  "%s is not created as a local directory",
  async (location) => {
    const opening = Repository.openForWriting({ location }, { recipients: [], identityFile: "" });
    await expect(opening).rejects.toThrow("names another machine");
  },
);

it.each(["C:/etcd", "C:\\etcd", "./root@host:/etcd", "/backup/host:/etcd", "etcd@2026-01-05T14:03", "10.0.0.1:2379"])(
  "%s is a local directory",
  (location) => expect(looksRemote(location)).toBe(false),
);
