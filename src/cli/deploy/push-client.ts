/*
 * The client of a push's job: an ordinary `p2p deploy` of the checkout, which is the working directory. The token and the secrets come on standard
 * input, because a commit's files can read this process's variables. Standard output carries only one line, which says which file is deployed. The
 * leader acknowledges it by closing standard input.
 */
import { statSync } from 'node:fs'
import { basename, resolve } from 'node:path'
import { P2PError } from '../../base/errors.ts'
import { useCrashExitCode, createLineReader } from '../../platform/os/index.ts'
import type { FileReport } from '../../pushes/contract/stored-file.ts'
import { forPush } from '../../pushes/contract/push-text.ts'
import type { PushClientInput } from '../../pushes/contract/repository.ts'
import { processContext } from '../process-context.ts'
import { provideFile } from './push-file.ts'
import { runCli } from '../run-cli.ts'
import { projectFileOf, readProject } from '../../project-file/project/read-project.ts'

useCrashExitCode()

const lines = createLineReader({ input: process.stdin })[Symbol.asyncIterator]()
const input = JSON.parse(Buffer.from(String((await lines.next()).value), 'base64').toString()) as PushClientInput
const { token, variables, project, path = '.', preview } = input

async function deploy(): Promise<number> {
  const found = statSync(path, { throwIfNoEntry: false })
  if (!found) return refuse(`The commit has no ${path}. Add it, or run p2p repos add with another --path`)
  const target = found.isDirectory() ? undefined : `./${path}`
  const stderr = {
    write: (text: string | Uint8Array) => process.stderr.write(typeof text === 'string' ? forPush(text) : text),
  }
  const cli = {
    ...processContext(),
    stderr,
    output: process.stderr,
    token,
    pushVariables: variables,
    workingDirectory: resolve(target ? '.' : path),
  }
  if (target) await report('own')
  const isOwn = target !== undefined || (await provideFile(cli, input, report))
  // The coordinator refuses a push whose questions nobody has approved.
  const run = (...flags: string[]): Promise<number> =>
    runCli({ ...cli, argv: ['deploy', ...(target ? [target] : []), '--prune', '--yes', ...flags] })
  // An environment of a Compose file is the same project under another name, with its own variables. A stored file is for one environment.
  const environment = !isOwn || projectFileOf(cli, target) === undefined ? undefined : input.environment
  const flags = preview ? ['--preview', preview] : environment ? ['--environment', environment] : []
  const quiet = { ...cli, stderr: { write: () => true } }
  const file = await readProject(quiet, target, { job: true, ...(environment && { environment }) }).catch(
    () => 'invalid' as const,
  )
  // The deploy reports what is wrong with the file.
  if (file === 'invalid') return run(...flags)
  if (!file) return refuse('The commit has no p2p.yaml or Compose file. Add one, or run p2p repos add with --path')
  // Without a name of its own, a Compose project is named after its folder.
  const letters = (name: string): string => name.toLowerCase().replace(/[^a-z\d]/g, '')
  const isUnnamed = !file.isComplete && letters(file.name) === letters(basename(file.folder))
  const isCopy = !file.isComplete && input.environment !== undefined && `${file.name}-${input.environment}` === project
  if (file.name !== project && !isUnnamed && !isCopy)
    return refuse(
      `${basename(file.file)} is for the project ${file.name}, but the repository deploys ${project}. Change "name" in the file, or connect the repository to ${file.name}`,
    )
  return run(...flags, ...(file.isComplete ? [] : ['--name', project]))
}

async function report(file: FileReport): Promise<void> {
  process.stdout.write(`${JSON.stringify(file)}\n`)
  await lines.next()
}

function refuse(message: string): number {
  process.stderr.write(`error: ${message}\n`)
  return 1
}

process.exitCode = await deploy().catch((error: unknown) => {
  if (error instanceof P2PError) return refuse(error.message)
  throw error
})
