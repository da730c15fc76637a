import { snapshotGroup } from "./group.ts";
import { snapshotSave } from "./save.ts";

export const snapshot = () => snapshotGroup(snapshotSave());
