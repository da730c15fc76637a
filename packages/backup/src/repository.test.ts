import { expect, it } from "vitest";
import { Repository } from "./repository.ts";

it.each(["s3:http://127.0.0.1:9/bucket/x", "s3:bucket/x", "S3:/bucket/x"])("%s is no directory", async (location) => {
  const problem = `a repository is a directory or s3://BUCKET/FOLDER, not "${location}"`;
  await expect(Repository.open({ location })).rejects.toThrow(problem);
});
