// Says how to finish a replacement that has removed the old file, and could not rename the new one.
import path from "node:path";
import { lastCopyOf } from "@etcd-ts/formats/publish";
import { moveCommand } from "../index.ts";

/** Returns whole lines; an empty text for any other error. */
export function lastCopyAdvice(error: unknown): string {
  const lost = lastCopyOf(error);
  if (!lost) return "";

  const isDatabase = lost.kept.endsWith(".replacement");
  const step = isDatabase
    ? "Keep etcd stopped. To put the database in place, run this command again, or run:"
    : "To put the new file in place, run:";
  return `${step}\n  ${moveCommand({ from: path.resolve(lost.kept), to: path.resolve(lost.target) })}\n`;
}
