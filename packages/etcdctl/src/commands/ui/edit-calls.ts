// The calls with which the page edits keys: a preview, the change, and its undo.
import { compare, putOp } from "@etcd-ts/client";
import { KV } from "@etcd-ts/client/wire";
import { deleteFolder, type FolderDeletion, previewFolderDeletion } from "./folder-deletion.ts";
import { type KeyEdit, makeKeyEdit, previewKeyEdit } from "./key-edits.ts";
import { keyOf } from "./names.ts";
import type { UndoLog } from "./undo-log.ts";
import type { Writing } from "./writing.ts";

export type Edit = KeyEdit | FolderDeletion;

export function editCalls(writing: Writing, log: UndoLog) {
  return {
    async plan(edit: Edit, signal: AbortSignal) {
      writing.requireWrite();
      return edit.action === "deleteFolder"
        ? await previewFolderDeletion(writing, edit, signal)
        : await previewKeyEdit(writing, edit, signal);
    },

    /** Returns false, and writes nothing, if the key has changed since `plan` returned `revision`. */
    async change(edit: Edit & { readonly revision: number; readonly detaches?: boolean }): Promise<boolean> {
      writing.requireWrite();
      const { revision, detaches = false } = edit;
      if (!Number.isSafeInteger(revision) || revision < (edit.action === "deleteFolder" ? 1 : 0))
        throw new Error("nothing was changed: the request lacks the revision of its preview");
      const { undoable, problem } =
        edit.action === "deleteFolder"
          ? await deleteFolder(writing, edit, revision)
          : { undoable: await makeKeyEdit(writing, edit, { revision, detaches }), problem: undefined };
      if (undoable) {
        log.add(undoable);
        writing.log(`${undoable.title}.\n`);
      }
      if (problem) throw new Error(problem);
      return undoable !== undefined || edit.action === "deleteFolder";
    },

    edits: () => log.list(),

    async undo({ id, detaches = false }: { readonly id: number; readonly detaches?: boolean }) {
      writing.requireWrite();
      const { title, question, note, renamed } = await log.undo(id, detaches);
      if (question === undefined) writing.log(`Undone: ${title}.\n`);
      return { question, note, renamed };
    },

    /** Keeps the lease. Returns false if the key has changed since `modRevision`, which is 0 for a new key. */
    async put(request: { readonly key: string; readonly text: string; readonly modRevision: number }) {
      writing.requireWrite();
      const { client, timeoutMs } = await writing.connect();
      const key = keyOf(request.key);
      writing.requireInside(key);
      const txn = {
        compare: [compare(key, "mod", "=", request.modRevision)],
        success: [putOp(key, request.text, { ignoreLease: request.modRevision > 0 })],
      };
      return (await client.call(KV.methods.txn, txn, { timeoutMs })).succeeded;
    },
  };
}
