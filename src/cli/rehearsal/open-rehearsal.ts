import { randomBytes, randomUUID } from 'node:crypto'
import { resolve } from 'node:path'
import type { ApiProjectRequest } from '../../api/types.ts'
import { usageError } from '../../base/errors.ts'
import { CONNECTION_REFUSED, openPortsIn } from '../../base/services/failure-cause.ts'
import type { CliContext } from '../../client/context.ts'
import type { FlagsOf, withConnection } from '../../client/options.ts'
import { connect, type Session } from '../../client/session/connect.ts'
import { plain } from '../../client/terminal/style.ts'
import type { RehearsalStart } from '../../deploy/contract/project.ts'
import { type RehearsalFile, rehearsalFile } from '../../project-file/develop/rehearsal-file.ts'
import { readFileProject, readText } from '../../project-file/project/file-project.ts'
import { parseProjectFile } from '../../project-file/project/project-file.ts'
import type { ProjectFlags } from '../../project-file/project/project-flags.ts'
import type { Project } from '../../project-file/project/project.ts'
import { DEPLOY_REHEARSAL } from '../../pushes/contract/rehearsals.ts'
import { RehearsalDeploys } from './rehearsal-deploys.ts'
import { Rehearsal } from './rehearsal.ts'
import { SiteClient } from './site-client.ts'
import { SiteServer } from './site-server.ts'
import type { RehearsalNeeds } from './rehearsal-runner.ts'
import { TestTraffic } from './test-traffic.ts'
import type { Outcome, RehearsalVerdict } from './verdict.ts'

const LOG_LINES_MAX = 20
/** Nodes send their log lines in batches. */
const LOG_DELAY_MS = 1_500

export type RehearsalFlags = FlagsOf<typeof withConnection> &
  Pick<ProjectFlags, 'environment' | 'name' | 'label' | 'grant' | 'platform' | 'pull'> & {
    deadline: number
    /** Makes it the rehearsal of a deploy, of which a project has one at a time. */
    start?: RehearsalStart | undefined
    intended?: boolean | undefined
  }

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
  /** Returns what the next rehearsal starts from, once this one has deployed the change. */
  rehearsed(): ApiProjectRequest['rehearsed']
}

/** Reads a `p2p.yaml` and takes a local port for its sites. Nothing is deployed yet. */
export async function openRehearsal(cli: CliContext, path: string, flags: RehearsalFlags): Promise<OpenRehearsal> {
  await using cleanups = new AsyncDisposableStack()
  const text = await readText(resolve(cli.workingDirectory, path), path)
  const original = flags.name ?? parseProjectFile(text, path, flags.environment).name
  const params = { project: original, name: flags.start ? DEPLOY_REHEARSAL : `try-${randomBytes(3).toString('hex')}` }

  const server = cleanups.adopt(new SiteServer(), (own) => own.close())
  const port = await server.listen(original)
  const rehearsed = rehearsalFile(text, path, port, flags.environment)
  const project = await readRehearsal(cli, path, rehearsed, { ...flags, params })

  const session = await connect(cli, flags)
  const isBrief = flags.start !== undefined
  const deploys = cleanups.adopt(new RehearsalDeploys({ cli, session, project, params, isBrief }), (own) =>
    own.remove(),
  )
  const traffic = new TestTraffic()
  const client = cleanups.adopt(new SiteClient(cli, session, params), (own) => own.close())
  server.serve(client, traffic)

  const urls = rehearsed.sites.map((host) => new URL(`https://${host.replace(/(?=\/)|$/, `:${port}`)}`))
  const url = urls[0]?.href.replace(/\/$/, '') ?? ''
  const { test: command } = rehearsed.file
  const testRun = { folder: project.folder, url, certificatePem: server.authorityPem, deadlineMs: flags.deadline }
  const test = command === undefined ? undefined : { ...testRun, command }
  const options = { params, urls, test, start: flags.start, isIntended: flags.intended === true }

  async function run(signal: AbortSignal): Promise<RehearsalVerdict> {
    await deploys.prepare(signal)
    const rehearsal = new Rehearsal({ cli, session, deploys, client, traffic, signal }, options)
    const outcome = await rehearsal.run()
    const logs = outcome.verdict === 'failed' ? await lastErrors({ cli, session, deploys, signal }, outcome) : []
    const warnings = [...rehearsal.warnings, ...(outcome.verdict === 'failed' ? deploys.differences : [])]
    return { ...verdictOf(outcome, traffic, logs), preview: project.name, warnings }
  }

  const kept = cleanups.move()
  return {
    name: project.name,
    params,
    url,
    client,
    run,
    rehearsed: () => deploys.rehearsed,
    [Symbol.asyncDispose]: () => kept.disposeAsync(),
  }
}

export function rehearsalStart(session: Session, project: string): Promise<RehearsalStart> {
  return session.call('GET /api/projects/{project}/rehearsal', { params: { project } })
}

async function readRehearsal(
  cli: CliContext,
  path: string,
  { file, variant, sites, notes }: RehearsalFile,
  { params, label, grant, platform, pull }: RehearsalFlags & Pick<OpenRehearsal, 'params'>,
): Promise<Project> {
  if (file.test !== undefined && sites.length === 0)
    throw usageError(`${file.placeOf(['test'])}: test: it needs a site. Give a service "hosts" that are not wildcards`)
  for (const note of notes) cli.stderr.write(`warning: ${plain(note)}\n`)

  const shared = {
    ...(label && { label }),
    ...(grant && { grant }),
    ...(platform && { platform }),
    ...(pull && { pull }),
  }
  const flags = { ...shared, name: params.project, preview: params.name, job: true }
  const project = await readFileProject(cli, path, flags, { variant, file, packerOf: () => undefined })
  return { ...project, preview: { ...params, is_rehearsal: true, rehearsal_id: randomUUID() } }
}

function verdictOf(
  outcome: Outcome,
  traffic: TestTraffic,
  logs: RehearsalVerdict['logs'],
): Omit<RehearsalVerdict, 'preview' | 'warnings'> {
  const lines = logs.map(({ service, message }) => `${service}: ${message}`)
  return {
    lost_pages: [],
    unchecked_writes: [],
    outside_volumes: [],
    requests: traffic.requestCount,
    failed_requests: traffic.failures,
    ...outcome,
    refused_connections: lines.flatMap((line) => line.split('\n').find((each) => CONNECTION_REFUSED.test(each)) ?? []),
    open_ports: openPortsIn(outcome.message),
    logs,
  }
}

/** A token for previews reads no logs, and the verdict stands without them. */
async function lastErrors(
  { cli, session, deploys, signal }: Pick<RehearsalNeeds, 'cli' | 'session' | 'deploys' | 'signal'>,
  outcome: Outcome,
): Promise<RehearsalVerdict['logs']> {
  if (deploys.deployedAtMs === undefined) return []

  const since = new Date(deploys.deployedAtMs).toISOString()
  await cli.pause(LOG_DELAY_MS, signal)

  const found: RehearsalVerdict['logs'] = []
  for (const { service, isServer } of deploys.services) {
    const query = { service, since, level: 'WARNING', limit: LOG_LINES_MAX } as const
    const { logs } = await session.call('GET /api/logs', { query }).catch(() => ({ logs: [] }))
    // A healthy database logs our own first sign-in and its restart as fatal.
    const hasFailed = outcome.message.includes(service)
    const relevant = logs.filter(({ level }) => !isServer || hasFailed || level === 'ERROR')
    // An app that crashes in a loop repeats itself.
    const messages = new Set(relevant.toReversed().map(({ message }) => message))
    found.push(...messages.values().map((message) => ({ service, message })))
  }
  return found
}
