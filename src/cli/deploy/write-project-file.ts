import { writeFileSync } from 'node:fs'
import { basename, join, resolve } from 'node:path'
import { stringify } from 'yaml'
import { CliError, messageOf } from '../../base/errors.ts'
import { nearServiceName } from '../../base/service-name.ts'
import { folderProcesses, singleInstanceReason } from '../../bundles/index.ts'
import type { CliContext } from '../context.ts'
import { plain } from '../output/style.ts'
import { readSource } from './folder-source.ts'
import { proposeDatabases } from './propose-databases.ts'
import { isFolder } from './service-folder.ts'

/** Process types that Procfiles define for interactive use. They would exit immediately as services. */
const INTERACTIVE = new Set(['console', 'rake', 'shell'])

/**
 * Writes a first p2p.yaml for an existing application, and prints every guess.
 * @param chosenName the project's name; by default that of the package or the folder
 * @throws {P2PError} if the file exists or the folder has nothing to run
 */
export async function writeProjectFile(cli: CliContext, path: string, chosenName: string | undefined): Promise<void> {
  if (!isFolder(cli, path)) throw usage(`Directory "${path}" not found. Give --from the folder of your application`)
  const folder = resolve(cli.workingDirectory, path)
  const packageName = (await readSource(folder))?.package?.replace(/\/v\d+$/, '').replace(/.*\//, '')
  const name = chosenName ?? nearServiceName(packageName ?? basename(folder))
  if (name === undefined) throw usage('Cannot derive a name for the project. Specify one: p2p init NAME --from FOLDER')
  const { main, others, storage, key: secret, isBuilt, singleReason, apps = [] } = await folderProcesses(folder)
  const volumes = storage ? [`    ${storage.line}`] : []
  const length = secret?.length === undefined ? '' : `, length: ${secret.length}`
  const secrets = secret ? [`    secrets: { ${secret.variable}: { generate: true${length} } }`] : []
  const guesses = chosenName ? [] : [`The project is named ${name}, after its ${packageName ? 'package' : 'folder'}`]
  const databases = proposeDatabases(
    [folder, ...apps.map((app) => join(folder, app))],
    [...others.keys(), ...apps.map((app) => basename(app))],
  )
  const lines = [entry('name', name), 'services:', ...databases.services]
  const build = isBuilt ? ['    build: true'] : []
  if (isBuilt || apps.length > 0)
    guesses.push('A node installs the packages and runs the build. p2p plan shows the commands')
  const countOf = (service: string, reason: string | undefined): string[] => {
    guesses.push(
      reason === undefined
        ? `${service} runs 2 instances, so that it survives the loss of a machine. Remove "count" if it keeps sessions or other state in memory or in files`
        : `${service} runs 1 instance, because ${reason}`,
    )
    return reason === undefined ? ['    count: 2'] : []
  }
  for (const app of apps) {
    const isUnique = apps.filter((other) => basename(other) === basename(app)).length === 1
    const key = nearServiceName(isUnique ? basename(app) : app) ?? 'web'
    lines.push(
      `  ${key}:`,
      `    ${entry('path', app)}`,
      '    build: true',
      ...countOf(key, singleInstanceReason(join(folder, app))),
      '    grant: [net]',
      ...databases.envOf(join(folder, app)),
      `    # hosts: [${key.toLowerCase()}.example]`,
    )
    guesses.push(`${key} is the workspace's app in ${app}, and may use the network`)
  }
  if (main) {
    guesses.push(...main.notes)
    lines.push('  web:', `    # ${plain(main.notes[0] ?? '').replace(/ \(override .*/, '')}`, '    path: .', ...build)
    lines.push(
      ...countOf('web', singleReason),
      ...(main.needsNetwork ? ['    grant: [net]'] : []),
      ...volumes,
      ...secrets,
      ...databases.envOf(folder),
      `    # hosts: [${name.toLowerCase().replaceAll('_', '-')}.example]`,
    )
    if (main.needsNetwork) guesses.push('web may use the network')
    if (storage) guesses.push(`${storage.framework} keeps the files that its users save in ${storage.line}`)
    if (secret)
      guesses.push(
        `The first deploy generates ${secret.variable}. If the app already has data, set its own key instead`,
      )
  }
  const release = others.get('release')
  const addRelease = (service: string): void => {
    if (release === undefined) return
    lines.push(`    ${entry('release', release)}`)
    guesses.push(`The Procfile's release command runs before each new version of ${service} starts: ${release}`)
  }
  if (main) addRelease('web')
  let hasRelease = main !== undefined
  for (const [type, command] of others) {
    if (type === 'release') continue
    if (INTERACTIVE.has(type)) {
      guesses.push(`Skipped the Procfile's "${type}" line, which looks interactive. Run it with p2p exec`)
      continue
    }
    lines.push(
      `  ${stringify(type).trim()}:`,
      '    path: .',
      ...build,
      `    ${entry('command', command)}`,
      '    grant: [net]',
      ...volumes,
      ...secrets,
      ...databases.envOf(folder),
    )
    guesses.push(`${type} is a long-running process from the Procfile, and may use the network: ${command}`)
    if (!hasRelease) addRelease(type)
    hasRelease = true
  }
  guesses.push(...databases.guesses)
  const file = join(path, 'p2p.yaml')
  try {
    writeFileSync(join(folder, 'p2p.yaml'), `${lines.join('\n')}\n`, { flag: 'wx' })
  } catch (error) {
    const exists = (error as NodeJS.ErrnoException).code === 'EEXIST'
    throw usage(
      exists
        ? `${file} already exists; nothing was changed. Edit or rename it`
        : `Cannot write ${file}: ${messageOf(error)}`,
    )
  }
  const shown = /^[\w./:\\-]+$/.test(path) ? path : `"${path}"`
  cli.stderr.write(`Wrote ${file}. Check these guesses:
${guesses.map((guess) => `  ${plain(guess)}\n`).join('')}Add your hosts, variables and secrets. To keep a service that is already deployed, set its "name". Then:
  p2p plan ${shown}
  p2p deploy ${shown}
`)
}

function entry(key: string, value: string): string {
  return stringify({ [key]: value }, { lineWidth: 0 }).trimEnd()
}

function usage(message: string): CliError {
  return new CliError('P2P_CLI_USAGE', message)
}
