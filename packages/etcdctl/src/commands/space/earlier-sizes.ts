// Reads the file of `space --since`: an earlier output of `space -w json`.
import fs from "node:fs";
import { SettingError, terminalText } from "@etcd-ts/cli";
import { errnoText } from "@etcd-ts/formats/go/errno";
import { TextError } from "@etcd-ts/client/text";
import { jsonObjects } from "../../bulk/json-objects.ts";

const FOREIGN = "this is not the output of space -w json";

/** Returns the bytes by prefix. @throws ExitError 128 */
export async function earlierSizes(file: string): Promise<ReadonlyMap<string, number>> {
  const sizes = new Map<string, number>();
  try {
    for await (const records of jsonObjects(fs.createReadStream(file), "prefixes")) {
      for (const { fields, isListed, line } of records) {
        const { prefix, bytes } = fields;
        if (isListed && typeof prefix === "string" && typeof bytes === "number") sizes.set(prefix, bytes);
        else if (isListed || !Array.isArray(fields["prefixes"])) throw new TextError(line, FOREIGN);
      }
    }
    if (sizes.size === 0) throw new TextError(1, FOREIGN);
  } catch (error) {
    throw new SettingError(
      `--since ${terminalText(file)}: ${error instanceof TextError ? error.message : errnoText(error)}`,
    );
  }
  return sizes;
}
