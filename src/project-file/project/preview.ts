import { usageError } from '../../base/errors.ts'
import { isPreviewName } from '../../pushes/contract/preview-name.ts'
import { previewNameOf, previewProjectOf } from '../../pushes/contract/previews.ts'
import type { CliContext } from '../../client/context.ts'
import { plain } from '../../client/terminal/style.ts'
import { connect } from '../../client/session/connect.ts'
import type { ParsedFile } from './project-file.ts'

const PLACEHOLDER = '{preview}'

export interface PreviewChoice {
  /** The original project. */
  project: string
  name: string
  is_rehearsal?: true
  rehearsal_id?: string
}

/** Accepts a branch as well as a name, so that a CI job can pass its branch. @throws {CliError} P2P_CLI_USAGE */
export async function previewNameFrom(
  cli: CliContext,
  project: string,
  text: string,
  flags: Parameters<typeof connect>[1],
): Promise<string> {
  if (text === '') throw usageError("The preview's name is empty. Give it one, such as pr-12")
  const name = previewNameOf(text)
  if (name === text) return name
  if (isPreviewName(text)) {
    // A text such as release-20260101 looks like a name with a hash, and only the cluster knows whether it is a branch.
    const session = await connect(cli, flags)
    const { previews } = await session.call('GET /api/previews')
    const has = (wanted: string): boolean => previews.some((each) => each.project === project && each.name === wanted)
    if (has(text) || !has(name)) return text
  }
  cli.stderr.write(`The preview of ${plain(text)} is named ${name}\n`)
  return name
}

/** Replaces `{preview}` in every string. */
export function withPreviewName<Value>(value: Value, name: string): Value {
  return JSON.parse(JSON.stringify(value).replaceAll(PLACEHOLDER, name)) as Value
}

/**
 * Turns a file with its `preview` environment applied into that of one preview, and prints what that leaves out.
 * @returns also the keys of the services whose hosts are production's. They keep the key `hosts`, because it gives them their port
 */
export function previewFile(
  cli: CliContext,
  file: ParsedFile,
  preview: PreviewChoice,
): { file: ParsedFile; unrouted: string[] } {
  const leaveOut = (text: string): void => void cli.stderr.write(`warning: Left out of the preview: ${plain(text)}\n`)
  const unrouted: string[] = []
  const services = Object.entries(file.services).map(([key, { name, copies = 1, ...keys }]) => {
    const hosts = [keys.hosts ?? []].flat()
    if (name !== undefined) leaveOut(`the name ${name} of ${key}`)
    if (copies !== 1 && copies !== 'auto') leaveOut(`the ${keys.bucket ? 'other copies' : 'standbys'} of ${key}`)
    if (hosts.length > 0 && file.inherits(['services', key, 'hosts'])) {
      unrouted.push(key)
      leaveOut(`${hosts.join(', ')}. To give it a host, set "hosts" under environments.preview.services.${key}`)
    }
    return [key, withPreviewName(keys, preview.name)] as const
  })
  const name = previewProjectOf(preview.project, preview.name)
  return { file: { ...file, name, services: Object.fromEntries(services) }, unrouted }
}
