import { usageError } from '../../base/errors.ts'

/** Returns the origin of a user-supplied URL. `https://` is optional. @throws {CliError} P2P_CLI_USAGE */
export function checkedUrl(text: string | undefined, label = 'node URL'): string | undefined {
  if (text === undefined || text === '') return undefined
  const url = URL.parse(text.includes('://') ? text : `https://${text}`)
  if (url?.protocol === 'https:' && url.hostname !== '') return url.origin
  throw usageError(`Invalid ${label} "${text}": expected a URL such as https://192.168.1.100:8001`)
}
