/** The code that applies entries, for tools that replay a log without a member. */
export { disputedRefusal, OWN_RULES, refusalBy } from "./apply/admission.ts";
export { AlarmStore, alarmName } from "./apply/alarms.ts";
export { type ApplyDeps, applyRequest } from "./apply/applier.ts";
export { applyV2Request, asV2Request, v2ChangeOf } from "./apply/v2-request.ts";
