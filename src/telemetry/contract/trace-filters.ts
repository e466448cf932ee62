/* What traces are selected by. It has no schemas, so that `p2p trace` starts without Zod. */

export const KEEP_REASONS = ['failed', 'slow'] as const

export type KeepReason = (typeof KEEP_REASONS)[number]

export const TRACES_LISTED_MAX = 200
