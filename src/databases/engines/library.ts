import type { DatabaseVersion } from '../../base/services/databases.ts'
import { escapePlaceholders } from '../../runtime/index.ts'
import { type ImageProgram, type Manifest, programOf } from '../../service/index.ts'
import { serverOf } from './engines.ts'

/*
 * A service with the key `database` has a shell library in the file that $P2P_DATABASE_TOOLS names. The files `admin`, `user` and `password`
 * beside it hold the secrets, and the node rewrites them without a restart. The library defines these functions:
 *
 *   start     starts the server, with the settings as arguments, unless the image does that
 *   check     the health check: signs in as the app, and first calls `apply` if the accounts differ from the secrets
 *   verify    fails unless the server that answers has the right kind and version
 *   apply     makes the secrets the only credentials that apps can use
 *   add       also accepts $P2P_NEW_USER and $P2P_NEW_PASSWORD
 *   facts     prints NAME=VALUE lines
 *   as_app, as_admin   run a command, such as `shell` or `dump DATABASE`, with an account's credentials
 *
 * A bundle keeps the library of its first deploy. A node appends the functions of its own release, so a fix needs no deploy and no restart.
 */

export const TOOLS_VARIABLE = 'P2P_DATABASE_TOOLS'

/** Returns the numbers of a version that decide the format of the data. */
export function seriesOf({ kind, version }: DatabaseVersion): string[] {
  return version.split('.').slice(0, serverOf(kind).format.numbers)
}

/** Returns this release's functions for a service with the key `database`. */
export function libraryOf({ managedDatabase, container }: Manifest): string {
  if (!managedDatabase) return ''
  const form = container ? 'container' : 'program'
  return `series=${seriesOf(managedDatabase).join('.')} form=${form}\n${serverOf(managedDatabase.kind).library}`
}

/** Returns a script that calls this release's functions. A server that outlived an upgrade still has the earlier ones in its file. */
export function withLibrary(manifest: Manifest, line: string): string {
  return `. "$${TOOLS_VARIABLE}"\n${libraryOf(manifest)}${line}`
}

/** Returns the manifest with which a node runs a service. */
export function withCurrentLibrary(packed: Manifest, image?: ImageProgram): Manifest {
  const manifest = canStartThroughLibrary(packed, image) ? startedThroughLibrary(packed) : packed
  const program = programOf(manifest)
  const tools = program?.files?.['tools'] ?? ''
  const current = escapePlaceholders(libraryOf(manifest))
  if (tools.endsWith(current)) return manifest
  const files = { ...program?.files, tools: `${tools}\n${current}` }
  return { ...manifest, [manifest.container ? 'container' : 'exec']: { ...program, files } }
}

/** The library calls the official entry point again. Another one might prepare the data only for the server's own command. */
function canStartThroughLibrary({ managedDatabase, container }: Manifest, image: ImageProgram | undefined): boolean {
  if (!managedDatabase || !image?.hasOfficialEntryPoint || container?.command !== undefined) return false

  const server = serverOf(managedDatabase.kind)
  return server.hasLibraryDefaults === true && container?.args?.[0] === server.program.command
}

/** Makes a container call the library's `start` in place of the server. */
export function startedThroughLibrary(manifest: Manifest): Manifest {
  const { container } = manifest
  const [command, ...args] = container?.args ?? []
  if (!container || command === 'sh') return manifest

  return { ...manifest, container: { ...container, args: ['sh', ...calling('start "$@"'), ...args] } }
}

/** Returns the arguments with which `sh` runs a line with the deployed library. */
export function calling(line: string): string[] {
  return ['-c', `. "$${TOOLS_VARIABLE}"; ${line}`, 'sh']
}
