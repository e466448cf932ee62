/*
 * Runs in a push's sandbox, with the checkout as its working directory. It reads the project file, packs and uploads
 * the services, and writes one result to standard output. Standard error goes to the push's log.
 *
 * For a rehearsal it runs again in another sandbox, which has none of production's secrets, because it also runs the commit's test.
 *
 * The token and the secrets come on standard input, because a commit's files can read this process's variables.
 */
import { statSync } from 'node:fs'
import { basename, resolve } from 'node:path'
import { json } from 'node:stream/consumers'
import { messageOf, P2PError, usageError } from '../../base/errors.ts'
import { explainSystemError } from '../../base/system/system-errors.ts'
import type { CliContext } from '../../client/context.ts'
import { connect } from '../../client/session/connect.ts'
import { useCrashExitCode } from '../../platform/os/index.ts'
import type { ProjectFlags } from '../../project-file/project/project-flags.ts'
import type { Project, ProjectFileService } from '../../project-file/project/project.ts'
import { projectFileOf, readProject } from '../../project-file/project/read-project.ts'
import { SERVICE } from '../../project-file/project/service-keys.ts'
import {
  RESULT_WARNINGS_MAX,
  type SentFailure,
  type SentPushResult,
  type ServicePlaces,
} from '../../pushes/contract/push-result.ts'
import { forPush } from '../../pushes/contract/push-text.ts'
import type { PushClientInput } from '../../pushes/contract/repository.ts'
import { processContext } from '../process-context.ts'
import { doubtsOf, hasPassedOrStarted } from '../rehearsal/verdict.ts'
import { prepareProject } from './deploy-project.ts'
import { provideFile, reviewProposal } from './push-file.ts'

/** The exit code of the errors that may pass. */
const TEMPORARY_FAILURE = 75

useCrashExitCode()

const result = await packCheckout((await json(process.stdin)) as PushClientInput)
process.stdout.write(JSON.stringify(result))

async function packCheckout(input: PushClientInput): Promise<SentPushResult> {
  const { path = '.' } = input
  const warnings: string[] = []
  let file: SentFailure['file']
  let review: SentFailure['review']

  try {
    const found = statSync(path, { throwIfNoEntry: false })
    if (!found) throw usageError(`The commit has no ${path}. Add it, or run p2p repos add with another --path`)

    const target = found.isDirectory() ? undefined : `./${path}`
    const cli = contextOf(input, resolve(target ? '.' : path), warnings)

    const provided = target ? { file: 'own' as const } : await provideFile(cli, input)
    file = provided.file
    review = await reviewProposal(file, input)
    if (provided.error) throw provided.error

    const flags = await flagsFor(cli, input, target, file === 'own')
    const project = await requireProject(cli, target, flags)
    if (input.rehearsal) return await rehearse(cli, project, flags, input.rehearsal)

    const prepared = await prepareProject(cli, await connect(cli, {}), project, flags)
    if (!prepared) return { kind: 'failure', file, message: 'The job was interrupted', is_temporary: true }

    const { body, members } = prepared
    return {
      kind: 'request',
      file,
      review,
      request: {
        services: body.services,
        is_complete: body.is_complete,
        undo: body.undo,
        environment: body.environment,
        tasks: body.tasks,
        rehearses: body.rehearses,
        file: body.file,
        source: body.source,
      },
      warnings: warnings.slice(0, RESULT_WARNINGS_MAX),
      places: members.flatMap(placesOf),
    }
  } catch (thrown) {
    const error = explainSystemError(thrown, path)
    process.stderr.write(`error: ${forPush(messageOf(error))}\n`)

    const isTemporary = error instanceof P2PError && error.facts.exit === TEMPORARY_FAILURE
    return { kind: 'failure', file, review, message: firstProblem(messageOf(error)), is_temporary: isTemporary }
  }
}

async function rehearse(
  cli: CliContext,
  project: Project,
  { environment }: ProjectFlags,
  { start, isIntended }: NonNullable<PushClientInput['rehearsal']>,
): Promise<SentPushResult> {
  const { rehearseChange } = await import('../rehearsal/deploy-rehearsed.ts')
  const result = await rehearseChange(cli, project, { environment, start, intended: isIntended })
  if (!result) return { kind: 'failure', message: 'The job was interrupted', is_temporary: true }

  const { verdict, rehearsed } = result
  if (hasPassedOrStarted(verdict))
    return { kind: 'rehearsed', rehearsed, warnings: doubtsOf(verdict).slice(0, RESULT_WARNINGS_MAX) }

  const isTemporary = verdict.verdict === 'unknown'
  const message = isTemporary ? verdict.message : `The rehearsal failed: ${verdict.message}`
  return { kind: 'failure', message, is_temporary: isTemporary }
}

/** @param warnings receives the notes that the packers have labelled as warnings */
function contextOf({ token, variables }: PushClientInput, workingDirectory: string, warnings: string[]): CliContext {
  function write(text: string | Uint8Array): boolean {
    if (typeof text !== 'string') return process.stderr.write(text)

    for (const [, warning = ''] of text.matchAll(/^ *warning: (.+)/gim)) warnings.push(warning)
    return process.stderr.write(forPush(text))
  }

  const output = { write }
  return { ...processContext(), stderr: output, output, token, pushVariables: variables, workingDirectory }
}

/** Checks that the file describes the repository's project, and returns the flags that make it that project. */
async function flagsFor(
  cli: CliContext,
  input: PushClientInput,
  target: string | undefined,
  isOwnFile: boolean,
): Promise<ProjectFlags> {
  const { project, preview } = input
  // An environment of a Compose file is the same project under another name. A stored file is for one environment.
  const environment = isOwnFile && projectFileOf(cli, target) !== undefined ? input.environment : undefined
  const flags: ProjectFlags = { job: true, ...(environment && { environment }) }

  const quiet = { ...cli, stderr: { write: () => true } }
  // The caller reads the file with the final flags, and reports its errors. It may be valid only as a preview.
  const described = await readProject(quiet, target, flags).catch(() => undefined)
  if (described && !describes(described, input))
    throw usageError(
      `${basename(described.file)} is for the project ${described.name}, but the repository deploys ${project}. Change "name" in the file, or connect the repository to ${described.name}`,
    )

  const isCompose = described?.isComplete === false
  const variant = isOwnFile && input.environment ? { environment: input.environment } : {}
  return { ...flags, yes: true, ...(preview && { preview }), ...(isCompose && { ...variant, name: project }) }
}

async function requireProject(cli: CliContext, target: string | undefined, flags: ProjectFlags): Promise<Project> {
  const project = await readProject(cli, target, flags)
  if (project) return project
  throw usageError('The commit has no p2p.yaml or Compose file. Add one, or run p2p repos add with --path')
}

function describes({ name, folder, isComplete }: Project, { project, environment }: PushClientInput): boolean {
  if (name === project) return true
  if (isComplete) return false

  // Without a name of its own, a Compose project is named after its folder.
  const letters = (text: string): string => text.toLowerCase().replace(/[^a-z\d]/g, '')
  if (letters(name) === letters(basename(folder))) return true

  return environment !== undefined && `${name}-${environment}` === project
}

/** Omits the keys that the file does not set, because they have the place of their service. */
function placesOf(member: ProjectFileService): ServicePlaces[] {
  const place = member.placeOf?.()
  if (place === undefined) return []

  const keys = Object.keys(SERVICE.shape).map((key) => ({ key, place: member.placeOf?.(key) ?? place }))
  return [{ service: member.name, place, keys: keys.filter((each) => each.place !== place) }]
}

/** An error has a line for each problem, sometimes under a heading. The log has them all. */
function firstProblem(message: string): string {
  const [first = '', second = ''] = message.split('\n')
  return first.endsWith(':') ? `${first} ${second.trim()}` : first
}
