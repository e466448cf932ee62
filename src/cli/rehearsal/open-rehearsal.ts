import { randomBytes } from 'node:crypto'
import { resolve } from 'node:path'
import { CliError, codeOf, messageOf, usageError } from '../../base/errors.ts'
import type { CliContext } from '../../client/context.ts'
import type { FlagsOf, withConnection } from '../../client/options.ts'
import { connect, type Session } from '../../client/session/connect.ts'
import { plain } from '../../client/terminal/style.ts'
import { createLocalCertificate } from '../../node/index.ts'
import { type RehearsalFile, rehearsalFile } from '../../project-file/develop/rehearsal-file.ts'
import { readFileProject, readText } from '../../project-file/project/file-project.ts'
import type { Project } from '../../project-file/project/project.ts'
import { deployProject } from '../deploy/deploy-project.ts'
import { type Outcome, Rehearsal } from './rehearsal.ts'
import { SiteClient } from './site-client.ts'
import { SiteServer } from './site-server.ts'
import { StepOutput } from './step-output.ts'
import { TestTraffic } from './test-traffic.ts'
import type { RehearsalVerdict } from './verdict.ts'

const LOG_LINES_MAX = 20
/** Nodes send their log lines in batches. */
const LOG_DELAY_MS = 1_500

type ConnectionFlags = FlagsOf<typeof withConnection>
export type RehearsalFlags = ConnectionFlags & { deadline: number }

/** A rehearsal that stays until it is disposed of. */
export interface OpenRehearsal extends AsyncDisposable {
  /** The project that it runs as. */
  name: string
  params: { project: string; name: string }
  /** The main site's address on this computer. Empty if there is no site. */
  url: string
  /** Connect it after a failed deploy too, or the leader removes the rehearsal. */
  client: SiteClient
  /** Deploys and tests it. Call it once. Rejects if the signal is aborted. */
  run(signal: AbortSignal): Promise<RehearsalVerdict>
}

interface Attempt {
  cli: CliContext
  session: Session
  project: Project
  params: { project: string; name: string }
  signal: AbortSignal
}

/** Reads a `p2p.yaml` and takes a local port for its sites. Nothing is deployed yet. */
export async function openRehearsal(cli: CliContext, path: string, flags: RehearsalFlags): Promise<OpenRehearsal> {
  await using cleanups = new AsyncDisposableStack()
  const server = cleanups.adopt(new SiteServer(), (own) => own.close())
  const port = await server.listen()

  const rehearsed = rehearsalFile(await readText(resolve(cli.workingDirectory, path), path), path, port)
  const { project, params } = await readRehearsal(cli, path, rehearsed)
  const session = await connect(cli, flags)
  cleanups.defer(() => remove(cli, session, params))

  const traffic = new TestTraffic()
  const client = cleanups.adopt(new SiteClient(cli, session, params), (own) => own.close())
  const certificate = createLocalCertificate(params.name, { dnsNames: ['localhost', ...rehearsed.hostnames] })
  server.serve(certificate, client, traffic)

  const urls = rehearsed.sites.map((host) => new URL(`https://${host.replace(/(?=\/)|$/, `:${port}`)}`))
  const url = urls[0]?.href.replace(/\/$/, '') ?? ''
  const { test: command } = rehearsed.file
  const testRun = { folder: project.folder, url, certificatePem: certificate.cert, deadlineMs: flags.deadline }
  const test = command === undefined ? undefined : { ...testRun, command }

  async function run(signal: AbortSignal): Promise<RehearsalVerdict> {
    const attempt = { cli, session, project, params, signal }
    const rehearsal = new Rehearsal({ cli, session, client, traffic, signal }, { params, urls, test })
    const outcome = (await deploy(attempt, flags)) ?? (await rehearsal.run())
    return verdictOf(attempt, outcome, traffic)
  }

  const kept = cleanups.move()
  return { name: project.name, params, url, client, run, [Symbol.asyncDispose]: () => kept.disposeAsync() }
}

async function readRehearsal(
  cli: CliContext,
  path: string,
  { file, sites, notes }: RehearsalFile,
): Promise<Pick<Attempt, 'project' | 'params'>> {
  if (file.test !== undefined && sites.length === 0)
    throw usageError(`${file.placeOf(['test'])}: test: it needs a site. Give a service "hosts" that are not wildcards`)
  for (const note of notes) cli.stderr.write(`warning: ${plain(note)}\n`)

  const name = `try-${randomBytes(3).toString('hex')}`
  const project = await readFileProject(cli, path, { preview: name, job: true }, { file, packerOf: () => undefined })
  const params = { project: project.preview?.project ?? file.name, name }
  return { project: { ...project, preview: { ...params, is_rehearsal: true } }, params }
}

/** @returns undefined if it has succeeded */
async function deploy(
  { cli, session, project, signal }: Attempt,
  { url, profile }: ConnectionFlags,
): Promise<Outcome | undefined> {
  const output = new StepOutput(cli.stderr)
  const flags = { ...(url && { url }), ...(profile && { profile }), output: 'table', yes: true, job: true } as const
  const exitCode = await deployProject(Object.create(cli, { stderr: { value: output } }), project, flags).catch(
    explainOldRelease,
  )
  signal.throwIfAborted()
  if (exitCode === 0) return undefined

  const { operations } = await session.call('GET /api/operations', { query: { subject: project.name } })
  const [operation] = operations
  const cause = operation?.steps.find(({ state }) => state === 'failed')
  const message = cause?.message
    ? `${cause.title}: ${cause.message}`
    : (operation?.message ?? 'The cluster refused the deploy, for the reasons in its output')
  return { verdict: 'failed', step: 'deploy', message, output: output.tail }
}

function explainOldRelease(error: unknown): never {
  if (codeOf(error) !== 'P2P_HTTP_BODY_INVALID' || !messageOf(error).includes('is_rehearsal')) throw error
  const message = 'The coordinator runs an earlier release, which has no rehearsals. Run p2p upgrade first'
  throw new CliError('P2P_DEPLOY_REFUSED', message, {}, { cause: error })
}

async function verdictOf(attempt: Attempt, outcome: Outcome, traffic: TestTraffic): Promise<RehearsalVerdict> {
  return {
    lost_pages: [],
    unchecked_writes: [],
    outside_volumes: [],
    ...outcome,
    preview: attempt.project.name,
    requests: traffic.requestCount,
    failed_requests: traffic.failures,
    logs: outcome.verdict === 'failed' ? await lastErrors(attempt) : [],
  }
}

/** A token for previews reads no logs, and the verdict stands without them. */
async function lastErrors({ cli, session, project, signal }: Attempt): Promise<RehearsalVerdict['logs']> {
  await cli.pause(LOG_DELAY_MS, signal)

  const found: RehearsalVerdict['logs'] = []
  for (const { name: service } of await project.members(session)) {
    const query = { service, level: 'WARNING', limit: LOG_LINES_MAX } as const
    const { logs } = await session.call('GET /api/logs', { query }).catch(() => ({ logs: [] }))
    found.push(...logs.toReversed().map(({ message }) => ({ service, message })))
  }
  return found
}

/** Never rejects. If the leader does not get this request, it removes the rehearsal a minute later. */
async function remove(cli: CliContext, session: Session, params: Attempt['params']): Promise<void> {
  await session.call('DELETE /api/previews/{project}/{name}', { params }).catch((error: unknown) => {
    if (codeOf(error) === 'P2P_DEPLOY_UNKNOWN_SERVICE' || codeOf(error) === 'P2P_RPC_ACCESS_DENIED') return
    cli.stderr.write(`warning: The leader will remove the rehearsal later. ${plain(messageOf(error))}\n`)
  })
}
