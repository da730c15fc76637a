import type { RawNode } from "../../raft/index.ts";
import type { Bootstrapped } from "../bootstrap/bootstrap.ts";
import type { MemberDisk } from "./member-disk.ts";

/** Raft node of this member, with its log in memory and on disk. */
export interface LocalRaft {
  readonly node: RawNode;
  readonly storage: Bootstrapped["storage"];
  readonly disk: MemberDisk;
}
