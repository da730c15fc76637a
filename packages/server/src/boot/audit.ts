/** Connects the audit log of a member with its file and its metrics. */
import { AuditFile } from "../audit-file.ts";
import { Audit, type Bootstrapped } from "../etcdserver/index.ts";
import { counter } from "../lib/metrics.ts";
import { parseRotationConfig } from "../log-rotation.ts";
import type { MvccStore } from "../mvcc/index.ts";
import type { Start } from "./types.ts";

/** @param offAfterRevision see {@link Audit.start} */
export async function openAudit(
  start: Start,
  { cluster, storage }: Bootstrapped,
  store: MvccStore,
  offAfterRevision: number | undefined,
): Promise<Audit> {
  const { clock, config, logger, metrics } = start;
  // Such as /dev/stdout, which may lead to a regular file.
  const isDevice = /^\/(dev\/(std|fd\/)|proc\/)/.test(config.auditLog);
  const file = await AuditFile.open({
    file: config.auditLog,
    rotation: config.enableLogRotation && !isDevice ? parseRotationConfig(config.logRotationConfigJson) : undefined,
    clock,
    logger,
    marker: (lines) => audit.lostMarker(lines),
  });
  start.onClose(() => file.close());
  const { name, auditLogReadPrefixes: readPrefixes, auditLogExcludePrefixes: excludedPrefixes } = config;
  const audit: Audit = new Audit({
    clock,
    name,
    readPrefixes,
    excludedPrefixes,
    cluster,
    store,
    write: (line) => file.write(line),
  });
  start.onClose(() => audit.stop());
  const index = storage.lastIndex();
  audit.start(file.tail, { index, term: storage.term(index) }, offAfterRevision);
  file.tail = "";
  metrics.collect(() => [
    counter("etcd_ts_audit_lines_total", "Lines written to the audit log.", file.writtenLines),
    counter("etcd_ts_audit_lost_lines_total", "Lines of the audit log that could not be written.", file.lostLines),
  ]);
  return audit;
}
