import type { IncomingHttpHeaders } from 'node:http'
import { CliError } from '../../base/errors.ts'
import { VERSION } from '../../base/version.ts'
import { isBelowFloor, oldClusterRefusal, VERSION_HEADER } from '../../base/version-floor.ts'
import type { CliContext } from '../context.ts'
import type { OutputFormat } from '../terminal/show.ts'
import { plain } from '../terminal/style.ts'

/** Called with the headers of each response. */
export type ResponseListener = (headers: IncomingHttpHeaders) => Promise<void>

/** Returns a listener that warns once if the CLI is older than the node. Stays silent for JSON and YAML output. */
export function noticeOlderCommand(cli: CliContext, output: OutputFormat = 'table'): ResponseListener {
  let isDone = output !== 'table'
  return async ({ [VERSION_HEADER]: reported }) => {
    if (isDone || typeof reported !== 'string' || reported === VERSION) return
    isDone = true
    const { gt, valid } = await import('semver')
    if (valid(reported) && gt(reported, VERSION)) cli.stderr.write(`${olderCommand(reported)}\n`)
  }
}

/** Returns the error for a response from a node below the version floor. */
export function oldClusterError({ [VERSION_HEADER]: version }: IncomingHttpHeaders): CliError | undefined {
  if (typeof version !== 'string' || !isBelowFloor(version)) return undefined
  return new CliError('P2P_CLI_RELEASE_UNSUPPORTED', oldClusterRefusal('The cluster', plain(version)), { version })
}

/** The errors with which a node rejects a route or a field that it does not know. */
const UNKNOWN_REQUEST: readonly unknown[] = [
  'P2P_HTTP_NOT_FOUND',
  'P2P_HTTP_METHOD_NOT_ALLOWED',
  'P2P_HTTP_BODY_INVALID',
]

/** Returns a line to add to an error, if a node that reports an older version than the CLI's did not understand the request. */
export function olderNodeHint({ [VERSION_HEADER]: version }: IncomingHttpHeaders, code: unknown): string {
  if (typeof version !== 'string' || !UNKNOWN_REQUEST.includes(code)) return ''
  const release = (text: string): string => text.replace(/[-+].*/, '')
  if (release(version).localeCompare(release(VERSION), 'en', { numeric: true }) >= 0) return ''
  return `\nThe node runs ${plain(version)}, an older release than this CLI (${VERSION}), and may not support this. Upgrade it with p2p upgrade`
}

/** @param file the tarball of that version, if the user has it */
export function olderCommand(version: string, file = `p2p-core-${version}.tgz`): string {
  return `The p2p CLI is version ${VERSION}, but the cluster runs ${plain(version)}. To update: npm install --global ${plain(file)}`
}
