import { CliError, codeOf, messageOf } from '../../base/errors.ts'

export interface IntentFlags {
  intended?: boolean | undefined
  check?: unknown
}

/** Returns the fields of a request for `--intended` and `--no-check`. An earlier coordinator would reject them even if false. */
export function intentOf({ intended, check }: IntentFlags): { is_intended?: true; skips_check?: true } {
  return { ...(intended && { is_intended: true }), ...(check === false && { skips_check: true }) }
}

/** An earlier coordinator rejects the whole request, and names the unknown field only in its message. */
export function explainUnknownIntent(error: unknown): never {
  const field = /"(is_intended|skips_check)"/.exec(messageOf(error))?.[1]
  if (codeOf(error) !== 'P2P_HTTP_BODY_INVALID' || field === undefined) throw error

  const flag = field === 'is_intended' ? '--intended' : '--no-check'
  const message = `The coordinator runs an earlier release, which has no ${flag} for this change. Run p2p upgrade first`
  throw new CliError('P2P_DEPLOY_REFUSED', message, {}, { cause: error })
}
