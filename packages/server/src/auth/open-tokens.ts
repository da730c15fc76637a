/** Opens the kind of tokens that `--auth-token` selects. */
import { EtcdError } from "@etcd-ts/client/wire";
import { openJwtTokens } from "./jwt-tokens.ts";
import { SimpleTokens } from "./simple-tokens.ts";
import { INVALID_OPTIONS, type TokenOptions, type TokenProvider } from "./tokens.ts";

/** Rejects with etcd's error text when the options are invalid. */
export async function openTokenProvider(options: TokenOptions): Promise<TokenProvider> {
  const { tokenSpec: spec, logger } = options;
  const [type = "", ...pairs] = spec.split(",");
  const settings = new Map<string, string>();
  for (const pair of pairs) {
    const [name, value, ...rest] = pair.split("=");
    if (name === undefined || value === undefined || rest.length > 0) {
      logger.error("invalid token option", { option: spec });
      throw new Error(INVALID_OPTIONS);
    }
    if (settings.has(name)) {
      logger.error("invalid token option", { option: spec, "duplicate-parameter": name });
      throw new Error(INVALID_OPTIONS);
    }
    settings.set(name, value);
  }
  switch (type) {
    case "simple":
      logger.warn("simple token is not cryptographically signed");
      return new SimpleTokens(options);
    case "jwt":
      // JWTs need no state, so there is nothing to assign or invalidate.
      return { ...noTokens, ...(await openJwtTokens(settings, options)) };
    case "":
      return noTokens;
    default:
      logger.warn("unknown token type", { type, error: INVALID_OPTIONS });
      throw new Error(INVALID_OPTIONS);
  }
}

/** Provider for `--auth-token=`: users can only be identified by their certificates. */
export const noTokens: TokenProvider = {
  callerOf: () => undefined,
  newPrefix: () => "",
  assign: () => "",
  issue() {
    throw new EtcdError("AuthFailed");
  },
  enable() {},
  disable() {},
  invalidateUser() {},
  stop() {},
};
