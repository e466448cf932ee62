import { join, posix } from 'node:path'
import { startScriptName } from '../../builds/detect/node-apps.ts'
import { procfileOf } from '../../builds/detect/procfile.ts'
import { readPackageJson } from '../../builds/packing/installed-packages.ts'
import type { Proposal } from './proposal.ts'

/** Scripts that a build, the package manager or a developer runs. Nobody expects a service for them. */
const ROUTINE =
  /^(?:pre|post)?(?:build|install|prepare|publish|pack|dev|watch|debug|preview|test|e2e|coverage|lint|format|fmt|check|type-?check|clean|heroku)(?![a-z])/

/** Names the scripts of each service's package.json that nothing runs. Only the user knows whether one is a worker or a job. */
export function nameOmittedScripts({ folder, drafts, guesses }: Proposal): void {
  const written = drafts.map(({ keys, buildSteps }) =>
    JSON.stringify([keys.command, keys.release, keys.build, buildSteps]),
  )

  for (const path of new Set(drafts.flatMap(({ keys }) => keys.path ?? []))) {
    const unused = unusedScripts(join(folder, path), written)
    if (unused.length === 0) continue

    const file = posix.join(path, 'package.json')
    guesses.add(
      `These scripts of ${file} have no service: ${unused.join(', ')}. If one is a worker or a scheduled job, add a service with its "command"`,
    )
  }
}

/** @param written the services' commands, as JSON */
function unusedScripts(folder: string, written: readonly string[]): string[] {
  const scripts = Object.entries(readPackageJson(folder).scripts ?? {}).filter(([, line]) => typeof line === 'string')
  const unused = new Map(scripts as [string, string][])
  const start = startScriptName(folder)
  const commands = [...written, ...procfileOf(folder).values(), `run ${start}`, 'run build']

  // A script that runs may run others, which are appended here.
  for (const command of commands) {
    for (const [name, line] of unused) {
      const mention = new RegExp(`(?:run|run-script|npm|yarn|pnpm)[ :]${RegExp.escape(name)}(?![\\w:-])`)
      if (!mention.test(command) && !command.includes(JSON.stringify(line).slice(1, -1))) continue

      unused.delete(name)
      commands.push(line, `run pre${name}`, `run post${name}`)
    }
  }
  return [...unused.keys()].filter((name) => !ROUTINE.test(name))
}
