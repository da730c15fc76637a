/** The rule of durability that every command obeys, checked on the operations that `FaultyFiles` records. */
import path from "node:path";

/** The WAL fills the unused end of a segment with zeros, which no reader needs. */
const PREALLOCATION = /^write zeros \S*\.(?:wal|tmp)$/;

const isBelow = (dir: string, file: string): boolean => file.startsWith(dir + path.sep);

/** Takes a file, or a folder with its content, out of a set. Returns what it took. */
function take(files: Set<string>, root: string): string[] {
  return [...files].filter((file) => (file === root || isBelow(root, file)) && files.delete(file));
}

/**
 * Returns each place where a power cut could undo the work of a run that has succeeded:
 *
 * - A written file is synced before the rename that publishes it, and so is each name in a renamed folder.
 * - The folder of a new name is synced afterwards. Until then, no file is removed that the run has not created.
 */
export function durabilityProblems(operations: readonly string[]): string[] {
  const problems: string[] = [];
  const created = new Set<string>();
  const unsyncedContent = new Set<string>();
  const unsyncedNames = new Set<string>();
  const report = (when: string, content: Iterable<string>, names: Iterable<string>): void => {
    for (const file of content) problems.push(`${when}, ${file} is not synced`);
    for (const file of names) problems.push(`${when}, the folder of ${file} is not synced`);
  };
  for (const operation of operations.filter((each) => !PREALLOCATION.test(each))) {
    const [kind, file = "", target = ""] = operation.replace("write zeros ", "write ").split(" ");
    switch (kind) {
      case "create":
        created.add(file);
        unsyncedNames.add(file);
        break;
      case "write":
      case "truncate":
        unsyncedContent.add(file);
        break;
      case "sync":
      case "datasync":
      case "datasyncNow":
        unsyncedContent.delete(file);
        break;
      case "syncDirectory":
        for (const name of unsyncedNames) if (path.dirname(name) === file) unsyncedNames.delete(name);
        break;
      case "rename":
        unsyncedNames.delete(file);
        report(`at ${operation}`, take(unsyncedContent, file), take(unsyncedNames, file));
        unsyncedNames.add(target);
        break;
      case "remove":
      case "removeTree": {
        take(unsyncedContent, file);
        take(unsyncedNames, file);
        const renamed = [...unsyncedNames].filter((name) => !created.has(name));
        if (!created.has(file)) report(`at ${operation}`, [], renamed);
        break;
      }
      // It syncs the parent itself.
      case "makeDirectory":
        break;
      default:
        problems.push(`unknown operation: ${operation}`);
    }
  }
  report("at the end", unsyncedContent, unsyncedNames);
  return problems;
}
