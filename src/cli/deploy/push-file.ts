/* Gives a push's checkout a project file if its commit has none. Runs in the push's sandbox. */
import { existsSync, lstatSync, mkdirSync, writeFileSync } from 'node:fs'
import { basename, dirname, join } from 'node:path'
import { messageOf, type P2PError, usageError } from '../../base/errors.ts'
import { toCamelCase, toSnakeCase } from '../../base/json/field-names.ts'
import { defaultHost } from '../../base/net/default-host.ts'
import { partsBelow } from '../../builds/detect/app-facts.ts'
import { runtimePins } from '../../builds/detect/runtime-pins.ts'
import { git } from '../../builds/packing/git.ts'
import type { CliContext } from '../../client/context.ts'
import { COMPOSE_NAMES, findComposeFiles } from '../../project-file/compose/find-compose-files.ts'
import type { ProposedProject } from '../../project-file/init/propose-project.ts'
import { projectFileOf } from '../../project-file/project/read-project.ts'
import type { SentFailure } from '../../pushes/contract/push-result.ts'
import type { PushClientInput } from '../../pushes/contract/repository.ts'
import { cutRemark, REMARKS_MAX } from '../../pushes/contract/setup.ts'
import type { ProjectFiles } from '../../pushes/contract/stored-file.ts'

const PARTS_SHOWN_MAX = 10

type ProposedFile = Extract<SentFailure['file'], object>

interface ProvidedFile {
  file: 'own' | 'stored' | ProposedFile
  /** Set if `file` is only an outline for the user to complete. */
  error?: P2PError
}

/** @throws {P2PError} if the stored files cannot be written, or a preview has no file */
export async function provideFile(cli: CliContext, input: PushClientInput): Promise<ProvidedFile> {
  const { files, project, preview, path = '.' } = input
  const [compose] = await findComposeFiles({ ...cli, stderr: { write: () => true } }, undefined)
  // A Compose file is often only for development, so p2p.yaml takes precedence wherever it is kept.
  const isChosen = files ? files[0]?.path !== 'p2p.yaml' : input.usesCompose || 'COMPOSE_FILE' in input.variables.values
  if (projectFileOf(cli) !== undefined || (compose !== undefined && isChosen)) {
    for (const each of files?.slice(1) ?? [])
      if (!isCommitted(join(cli.workingDirectory, each.path)))
        cli.stderr.write(`warning: the stored ${each.path} is no longer used. If the app needs it, commit one\n`)
    return { file: 'own' }
  }

  if (files) {
    cli.stderr.write(`Using the stored ${files[0]?.path}\n`)
    if (compose !== undefined)
      cli.stderr.write(
        `${compose} is not used. To deploy it instead, run p2p repos add with --path ${join(path, compose)}\n`,
      )
    await writeFiles(cli, files)
    return { file: 'stored' }
  }

  const { chooseProject } = await import('../../project-file/init/choose-project.ts')
  const { domain, databaseVersions, nodes } = input
  const choice = await chooseProject(cli.workingDirectory, { name: project, domain, databaseVersions, nodes })
  // A committed .env may name Compose files, which is as deliberate as --path.
  if (choice.composeFile !== undefined || (compose !== undefined && !COMPOSE_NAMES.includes(compose)))
    return { file: 'own' }

  const lack = `The commit has no p2p.yaml${compose === undefined ? ' or Compose file' : ''}`
  if (preview !== undefined) throw usageError(`${lack}. Add one, or approve the one that is proposed for ${project}`)

  if (!choice.proposed) {
    cli.stderr.write(`${messageOf(choice.refusal).replaceAll(cli.workingDirectory, path)}\n`)
    const file = { files: [{ path: 'p2p.yaml', text: outline(input) }] }
    return { file, error: noApp(cli.workingDirectory, input, lack, compose) }
  }

  cli.stderr.write(`${lack}, so the cluster proposes one\n`)
  const proposal = reportOf(choice.proposed)
  await writeFiles(cli, proposal.files)
  return { file: proposal }
}

/** Reviews a file that began as a proposal. The leader leaves that to the sandbox, because it parses no project file. */
export async function reviewProposal(
  file: ProvidedFile['file'],
  input: PushClientInput,
): Promise<SentFailure['review']> {
  if (file === 'own') return undefined
  const { files: [main] = [], setup } = file === 'stored' ? input : toCamelCase(file)
  if (!setup || main?.path !== 'p2p.yaml') return undefined

  const { reviewFile } = await import('../../project-file/init/review-file.ts')
  return toSnakeCase(reviewFile(main.text, setup))
}

function reportOf({ text, files, summary, missingVariables, setup }: ProposedProject): ProposedFile {
  const bounded = (lines: readonly string[]): string[] => lines.slice(0, REMARKS_MAX).map(cutRemark)
  return {
    files: Object.entries({ 'p2p.yaml': text, ...files }).map(([path, text]) => ({ path, text })),
    notes: bounded(summary),
    warnings: setup.warnings.map((warning) => warning.text),
    variables: bounded(missingVariables),
    setup: toSnakeCase(setup),
  }
}

/** A file for the user to complete. */
function outline({ project, domain }: PushClientInput): string {
  return `name: ${project}
services:
  web:
    path: . # the app's folder
    build: true
    # command: node server.js
    grant: [net]
    ${domain === undefined ? `# hosts: [${defaultHost('example', project)}]` : `hosts: [${defaultHost(domain, project)}]`}
`
}

function noApp(folder: string, { project, path = '.' }: PushClientInput, lack: string, compose?: string): P2PError {
  const parts = partsBelow(folder).map((part) => join(path, part))
  const found =
    parts.length > 1
      ? `it has ${parts.length} folders that may be apps, such as ${parts.slice(0, PARTS_SHOWN_MAX).join(', ')}`
      : `no app was detected in ${path === '.' ? 'its root' : path}`
  const unused =
    compose === undefined
      ? ''
      : `. ${compose} does not build the app. To deploy it anyway, use --path ${join(path, compose)}`
  return usageError(
    `${lack}, and ${found}. Choose the app's folder (p2p repos add --path), or complete the file (p2p repos file ${project})${unused}`,
  )
}

/** A repository has many ways to choose a version of Node.js, and each replaces the proposed one. */
function isCommitted(file: string): boolean {
  return existsSync(file) || (basename(file) === '.node-version' && runtimePins(dirname(file), 'node').length > 0)
}

async function writeFiles({ workingDirectory: folder, stderr }: CliContext, files: ProjectFiles): Promise<void> {
  for (const { path, text } of files) {
    const file = join(folder, path)
    if (isCommitted(file)) {
      stderr.write(`The stored ${path} is not used, because the commit has its own\n`)
      continue
    }
    for (let at = path; at !== '.'; at = dirname(at))
      if (lstatSync(join(folder, at), { throwIfNoEntry: false })?.isDirectory() === false)
        throw usageError(
          `Cannot write the stored ${path}, because ${at} is a link or a file in the commit. Rename one of them`,
        )
    mkdirSync(dirname(file), { recursive: true })
    writeFileSync(file, text, { flag: 'wx' })
  }
  // Builds skip the files that git ignores. This fails inside a submodule.
  if (existsSync('.git'))
    await git(folder, 'update-index', '--add', '--remove', '--', ...files.map(({ path }) => path)).catch(() => {})
}
