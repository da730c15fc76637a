/** HTTP routes of a member that is repairing its database, on the client and metrics ports. */
import { type Family, formatFamilies, METRICS_CONTENT_TYPE } from "../../lib/metrics.ts";
import { type HttpHandler, requestTarget } from "../../rpc/index.ts";
import { answer, httpError, sendText } from "./responses.ts";

export interface RepairStatus {
  /** What the repair is waiting for, and what the operator can do. */
  readonly reason: string;
  readonly families: readonly Family[];
}

export function repairHandler(status: () => RepairStatus): HttpHandler {
  return (request, response) => {
    const { reason, families } = status();
    const { path, query } = requestTarget(request);
    // The connection's next request may be one for the repaired member.
    response.setHeader("Connection", "close");
    // kubeadm probes liveness with /health?serializable=true before Kubernetes 1.31, and a restart would undo the repair.
    if (path === "/health" && query.get("serializable") === "true")
      return sendText(response, 200, JSON.stringify({ health: "true", reason }));
    if (path === "/health") return httpError(response, 503, JSON.stringify({ health: "false", reason }));
    if (/^\/livez(?:\/|$)/.test(path)) return sendText(response, 200, "ok\n");
    if (/^\/readyz(?:\/|$)/.test(path)) return httpError(response, 503, `[-]data_corruption failed: ${reason}\n`);
    if (path === "/metrics")
      return answer(response, 200, { "Content-Type": METRICS_CONTENT_TYPE }, formatFamilies(families));
    const error = JSON.stringify({ error: reason, code: 14, message: reason });
    answer(response, 503, { "Content-Type": "application/json" }, error);
  };
}
