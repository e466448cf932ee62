export interface IntentFlags {
  intended?: boolean | undefined
  check?: unknown
}

/** Returns the fields of a request for `--intended` and `--no-check`. */
export function intentOf({ intended, check }: IntentFlags): { is_intended?: true; skips_check?: true } {
  return { ...(intended && { is_intended: true }), ...(check === false && { skips_check: true }) }
}
