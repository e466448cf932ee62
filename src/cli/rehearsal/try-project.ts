import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { resolve } from 'node:path'
import { CliError, codeOf, messageOf, usageError } from '../../base/errors.ts'
import type { CliContext } from '../../client/context.ts'
import type { FlagsOf, withConnection, withOutput } from '../../client/options.ts'
import { connect, type Session } from '../../client/session/connect.ts'
import { INTERRUPTED } from '../../client/session/follow/follow-rollout.ts'
import { show } from '../../client/terminal/show.ts'
import { plain, styler } from '../../client/terminal/style.ts'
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
import { type RehearsalVerdict, verdictText } from './verdict.ts'

const LOG_LINES_MAX = 20
/** Nodes send their log lines in batches. */
const LOG_DELAY_MS = 1_500

type ConnectionFlags = FlagsOf<typeof withConnection>
export type TryFlags = ConnectionFlags & FlagsOf<typeof withOutput> & { keep?: boolean; deadline: number }

interface Attempt {
  cli: CliContext
  session: Session
  project: Project
  params: { project: string; name: string }
  signal: AbortSignal
}

/** `p2p try` of a `p2p.yaml`. @returns the exit code */
export async function tryProject(cli: CliContext, path: string, flags: TryFlags): Promise<number> {
  await using cleanups = new AsyncDisposableStack()
  const { signal } = cleanups.adopt(cli.interruption(), (interruption) => interruption.dispose())
  const server = cleanups.adopt(new SiteServer(), (own) => own.close())
  const port = await server.listen()

  const rehearsed = rehearsalFile(await readText(resolve(cli.workingDirectory, path), path), path, port)
  const { project, params } = await readRehearsal(cli, path, rehearsed)
  const session = await connect(cli, flags)
  const attempt = { cli, session, project, params, signal }
  cleanups.defer(() => remove(attempt))

  const traffic = new TestTraffic()
  const client = cleanups.adopt(new SiteClient(cli, session, params), (own) => own.close())
  const certificate = createLocalCertificate(params.name, { dnsNames: ['localhost', ...rehearsed.hostnames] })
  server.serve(certificate, client, traffic)

  const urls = rehearsed.sites.map((host) => new URL(`https://${host.replace(/(?=\/)|$/, `:${port}`)}`))
  const url = urls[0]?.href.replace(/\/$/, '') ?? ''
  const { test: command } = rehearsed.file
  const run = { folder: project.folder, url, certificatePem: certificate.cert, deadlineMs: flags.deadline }
  const test = command === undefined ? undefined : { ...run, command }
  const rehearsal = new Rehearsal({ cli, session, client, traffic, signal }, { params, urls, test })

  try {
    const outcome = (await deploy(attempt, flags)) ?? (await rehearsal.run())
    const verdict = await verdictOf(attempt, outcome, traffic)
    await show(cli, flags.output, verdict, () => verdictText(verdict, styler(cli.output, cli.environment)))

    if (flags.keep) await keep(attempt, client, url)
    return verdict.verdict === 'passed' || verdict.verdict === 'unproven' ? 0 : 1
  } catch (error) {
    if (!signal.aborted) throw error
    return INTERRUPTED
  }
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

async function keep({ cli, project, signal }: Attempt, client: SiteClient, url: string): Promise<void> {
  const isThere = await client.connect().then(
    () => true,
    () => false,
  )
  if (!isThere) return

  cli.stderr.write(`${project.name} is running${url && ` at ${url}`}. Press Ctrl-C to delete it\n`)
  if (!signal.aborted) await once(signal, 'abort')
}

/** Never rejects. If the leader does not get this request, it removes the rehearsal a minute later. */
async function remove({ cli, session, params }: Attempt): Promise<void> {
  await session.call('DELETE /api/previews/{project}/{name}', { params }).catch((error: unknown) => {
    if (codeOf(error) === 'P2P_DEPLOY_UNKNOWN_SERVICE' || codeOf(error) === 'P2P_RPC_ACCESS_DENIED') return
    cli.stderr.write(`warning: The leader will remove the rehearsal later. ${plain(messageOf(error))}\n`)
  })
}
