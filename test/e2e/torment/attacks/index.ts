import type { Attack } from "../attacker.ts";
import { bigValues, costly } from "./costly.ts";
import { crowds } from "./crowds.ts";
import { deletions } from "./deletions.ts";
import { firstBytes } from "./first-bytes.ts";
import { floods } from "./floods.ts";
import { handshakes } from "./handshakes.ts";
import { http1, requestsOverHttp2 } from "./http1.ts";
import { http2, http2InProcess } from "./http2.ts";
import { logins } from "./logins.ts";
import { longFields } from "./long-fields.ts";
import { jsonBodies, messages } from "./messages.ts";
import { readers } from "./readers.ts";
import { sequences } from "./sequences.ts";
import { slow } from "./slow.ts";
import { vanish } from "./vanish.ts";
import { webSockets } from "./web-sockets.ts";

/** Attacks by their `--only` names, in the order in which they run. */
export const attacks: Readonly<Record<string, Attack>> = {
  "first-bytes": firstBytes,
  http1,
  sequences,
  "http1-over-2": requestsOverHttp2,
  http2,
  "http2-in-process": http2InProcess,
  messages,
  json: jsonBodies,
  websockets: webSockets,
  "long-fields": longFields,
  vanish,
  costly,
  floods,
  crowds,
  "big-values": bigValues,
  deletions,
  handshakes,
  slow,
  logins,
  readers,
};
