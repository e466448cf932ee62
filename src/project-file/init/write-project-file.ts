import { existsSync, writeFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { messageOf, usageError } from '../../base/errors.ts'
import type { CliContext } from '../../client/context.ts'
import type { ConnectionFlags } from '../../client/session/connect.ts'
import type { ProjectDefaults } from '../../client/session/project-defaults.ts'
import { plain } from '../../client/terminal/style.ts'
import { isFolder } from '../service/service-folder.ts'
import { askQuestions } from './ask-questions.ts'
import type { Proposal } from './proposal.ts'
import { chooseProject } from './choose-project.ts'

/**
 * Writes a first p2p.yaml for an existing application, and prints what blocks its deploy.
 * @param name the project's name; by default that of the package or the folder
 * @throws {P2PError} if the file exists or the folder has nothing to run
 */
export async function writeProjectFile(
  cli: CliContext,
  path: string,
  name: string | undefined,
  defaults: ProjectDefaults = {},
  flags: ConnectionFlags = {},
): Promise<void> {
  if (!isFolder(cli, path))
    throw usageError(`Directory "${path}" not found. Give --from the folder of your application`)
  const folder = resolve(cli.workingDirectory, path)

  // An existing file is refused below, which would waste the answers.
  const canAsk = cli.input.isTTY && cli.stderr.isTTY && !existsSync(join(folder, 'p2p.yaml'))
  const ask = canAsk ? (proposal: Proposal) => askQuestions(cli, flags, proposal) : undefined
  const { composeFile, proposed, refusal } = await chooseProject(folder, { name, ask, ...defaults })
  const deployCompose = `p2p deploy ${quoted(join(path, composeFile ?? ''))}`
  if (!proposed) {
    if (composeFile === undefined) throw refusal
    cli.stderr.write(`Nothing was written, because ${composeFile} describes the project.\nNext: ${deployCompose}\n`)
    return
  }

  const { text, files, summary, steps, needsHosts } = proposed
  if (composeFile !== undefined)
    steps.unshift(
      `${composeFile} describes the project already, and p2p.yaml now takes precedence. To use ${composeFile} instead, delete p2p.yaml and run: ${deployCompose}`,
    )

  const all = { 'p2p.yaml': text, ...files }
  for (const [file, content] of Object.entries(all)) {
    try {
      writeFileSync(join(folder, file), content, { flag: 'wx' })
    } catch (error) {
      throw usageError(
        (error as NodeJS.ErrnoException).code === 'EEXIST' && file === 'p2p.yaml'
          ? `${join(path, file)} already exists; nothing was changed. Edit or rename it`
          : `Cannot write ${join(path, file)}: ${messageOf(error)}`,
      )
    }
  }
  const others = Object.keys(files).map((file) => join(path, file))
  // An agent proposes only what it has rehearsed.
  const next = `p2p ${cli.root === undefined ? 'deploy' : 'try'} ${quoted(path)}`
  const lines = [
    `Wrote ${join(path, 'p2p.yaml')}. Its comments list the guesses and optional settings.`,
    ...summary.map((line) => `  ${plain(line)}`),
    ...(others.length > 0 ? [`Also wrote ${plain(others.join(', '))}, to commit with it.`] : []),
    ...steps.map((step) => `warning: ${plain(step)}`),
    `${needsHosts ? 'Set "hosts" in the file, then run' : 'Next'}: ${next}`,
  ]
  cli.stderr.write(`${lines.join('\n')}\n`)
}

function quoted(path: string): string {
  return /^[\w./:\\-]+$/.test(path) ? path : `"${path}"`
}
