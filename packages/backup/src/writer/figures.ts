// What a running backup reports of itself.

export const newFigures = () => ({
  startMs: Date.now(),
  /** Whether this process is the writer. */
  isActive: false,
  /** End of the newest time that is durable; with a base, it can be restored. 0 if there is none. */
  durableMs: 0,
  goodMs: 0,
  baseMs: 0,
  verifiedMs: 0,
  hasVerificationFailed: false,
  hasPruneFailed: false,
  baseIntervalMs: 0,
  revision: 0,
  clusterRevision: 0,
  errors: 0,
  gaps: 0,
  losses: 0,
  massDeletions: 0,
});

export type Figures = ReturnType<typeof newFigures>;
